package admin

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/strata-coord/strata/internal/admin/openapi"
)

// loadOpenAPI returns the OpenAPI document, and its operations by names such as "GET /v1/tree". An
// operation's parameters include those of its path.
func loadOpenAPI(t *testing.T) (*openapi3.T, map[string]*openapi3.Operation) {
	t.Helper()
	text, err := openapi.Document()
	if err != nil {
		t.Fatal(err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(text)
	if err != nil {
		t.Fatal(err)
	}
	// This also compares the parameters in each path with the path's wildcards.
	if err := doc.Validate(t.Context()); err != nil {
		t.Fatal(err)
	}

	operations := make(map[string]*openapi3.Operation)
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			op.Parameters = slices.Concat(item.Parameters, op.Parameters)
			operations[method+" "+path] = op
		}
	}
	return doc, operations
}

func TestOpenAPIDocumentMatchesTable(t *testing.T) {
	_, operations := loadOpenAPI(t)
	for _, e := range Endpoints() {
		if !e.Application {
			continue
		}
		name := e.Method + " " + e.Path
		if op, ok := operations[name]; ok {
			compareInput(t, name, e.Input, op)
		} else {
			t.Errorf("the OpenAPI document lacks %s", name)
		}
		delete(operations, name)
	}
	for _, name := range slices.Sorted(maps.Keys(operations)) {
		t.Errorf("the OpenAPI document has %s, which is not an endpoint for applications", name)
	}
}

// compareInput checks that an operation describes the input that its endpoint accepts.
func compareInput(t *testing.T, endpoint string, in input, op *openapi3.Operation) {
	t.Helper()
	var all, booleans, repeated []string
	for _, ref := range op.Parameters {
		p := ref.Value
		if p.In != openapi3.ParameterInQuery {
			continue
		}
		all = append(all, p.Name)
		switch schema := p.Schema.Value; {
		case schema.Type.Is(openapi3.TypeBoolean):
			booleans = append(booleans, p.Name)
		case schema.Type.Is(openapi3.TypeArray):
			repeated = append(repeated, p.Name)
		}
	}
	compare := func(kind string, described, accepted []string) {
		t.Helper()
		slices.Sort(described)
		if accepted = slices.Sorted(slices.Values(accepted)); !slices.Equal(described, accepted) {
			t.Errorf("%s: described %s = %q, want %q", endpoint, kind, described, accepted)
		}
	}
	compare("parameters", all, in.Parameters())
	compare("booleans", booleans, strings.Fields(in.Booleans))
	compare("repeated parameters", repeated, strings.Fields(in.Repeated))

	if got := op.RequestBody != nil; got != in.Body {
		t.Errorf("%s: describes a body = %v, want %v", endpoint, got, in.Body)
	}
	for _, header := range []string{"If-Match", "If-None-Match"} {
		if got := op.Parameters.GetByInAndName("header", header) != nil; got != in.Conditions {
			t.Errorf("%s: describes %s = %v, want %v", endpoint, header, got, in.Conditions)
		}
	}
}
