package confighttp_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

func TestWritesRefuseUndocumentedRestrictions(t *testing.T) {
	doc, err := openapi3.NewLoader().LoadFromFile("openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	f := newFixture(t)
	for path, item := range doc.Paths.Map() {
		route := strings.NewReplacer("/v1/config/", "", "{name}", "sale").Replace(path)
		for method, op := range item.Operations() {
			for _, c := range []struct{ in, name, query, header string }{
				{"query", "dry", "dry=true", ""}, {"query", "dry-run", "dry-run=True", ""},
				{"query", "seen", "seen=7", ""}, {"header", "If-Match", "", `If-Match: "7"`},
			} {
				w := f.send(method, route+"?"+c.query, c.header)
				got := w.Code == http.StatusBadRequest && strings.Contains(w.Body.String(), "support "+c.name)
				want := method != http.MethodGet && op.Parameters.GetByInAndName(c.in, c.name) == nil
				if got != want {
					t.Errorf("%s %s with %s = %d %s, want refused = %v", method, path, c.name, w.Code, w.Body, want)
				}
			}
		}
	}
}
