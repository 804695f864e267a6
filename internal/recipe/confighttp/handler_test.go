package confighttp_test

import (
	"bytes"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers/gorillamux"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/admin/openapi"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type node struct{ tier tiers.Tier }

func (n node) Tier() tiers.Tier { return n.tier }

func apply(t *testing.T, n node) {
	t.Helper()
	p, err := release.Prepare(t.Context(), n, release.Release{Name: "sale", Message: "more",
		Changes: []release.Change{{Path: "/config/x", Value: []byte("z\n")}}})
	if err == nil {
		_, err = p.Apply(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// beginRollout begins a staged release.
func beginRollout(t *testing.T, n node) {
	t.Helper()
	some, err := rollout.ParseStage("10%")
	if err == nil {
		r := release.Release{Name: "trial",
			Changes: []release.Change{{Path: "/config/x", Value: []byte("t\n")}}}
		_, err = rollout.Begin(t.Context(), n, r, rollout.How{Stages: []rollout.Stage{some}})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestHandlerResponsesMatchOpenAPISpec(t *testing.T) {
	tree := memtier.New(memtier.Options{Contract: readonlyContract(), Histories: 10})
	defer tree.Close()
	h := confighttp.New(confighttp.Config{Node: node{tree}})
	get := func(method, url, body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body)))
		return w
	}
	text, err := openapi.Document()
	if err != nil {
		t.Fatal(err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(text)
	if err != nil {
		t.Fatal(err)
	}
	if err := doc.Validate(t.Context()); err != nil {
		t.Fatal(err)
	}
	router, err := gorillamux.NewRouter(doc)
	if err != nil {
		t.Fatal(err)
	}
	const at = "?path=/config/x"
	for _, c := range []struct {
		code                    int
		want, method, url, body string
	}{
		{200, `{"path":"/config/x","version":0}`, "PUT", "value" + at + "&message=first", "a\n"},
		{200, `"version":1}`, "PUT", "value" + at, "b\n"},
		{200, `"version":1,"time":"`, "GET", "log" + at, ""},
		{200, `"message":"first","size":2}]}`, "GET", "log" + at, ""},
		{200, `"value":"b\n"}`, "GET", "value" + at, ""},
		{200, `"value":"a\n"}`, "GET", "value" + at + "&version=0", ""},
		{200, `"diff":"--- version 0\n+++ version 1\n@@ -1 +1 @@\n-a\n+b\n"}`, "GET", "diff" + at, ""},
		{200, `{"path":"/config/x","version":2}`, "PUT", "rollback" + at + "&version=0&message=back", ""},
		{200, `"value":"a\n"}`, "GET", "value" + at, ""},
		{200, `"value_base64":"/w=="}`, "GET", "value" + at + "&version=3", "\xff"},
		{200, `"size":1,"value_base64":"/w=="}`, "GET", "values?path=/config", ""},
		{404, "does not exist", "GET", "values?path=/none", ""},
		{400, "want a path like", "GET", "values?path=", ""},
		{409, `current version is 3, expected 2`, "PUT", "value" + at + "&seen=2", "c\n"},
		{409, `has changed since it was read`, "PUT", "rollback" + at + "&seen=2&version=0", ""},
		{200, `"version":4}`, "PUT", "value" + at + "&seen=3", "c\n"},
		{200, `"version":5}`, "PUT", "rollback" + at + "&seen=4&version=0", ""},
		{400, "want a version number, or -1", "PUT", "value" + at + "&seen=x", ""},
		{200, `{"staged":[],"releases":[{"name":"sale","message":"more","time":`, "GET", "releases?most=1", ""},
		{200, `"diff":"--- version 5\n+++ version 6\n@@ -1 +1 @@\n-a\n+z\n"}],"since":[]}`, "GET", "releases/sale", ""},
		{200, `{"name":"sale-undone","message":"rollback of sale","undid":"sale"`, "PUT", "releases/sale/rollback", ""},
		{409, "was not applied because values have changed", "PUT", "releases/sale/rollback", ""},
		{200, `"undone":"sale-undone"`, "GET", "releases", ""},
		{200, `"since":[{"path":"/config/x","version":7,`, "GET", "releases/sale", ""},
		{404, "no such release", "GET", "releases/none", ""},
		{404, "no such release", "PUT", "releases/none/rollback", ""},
		{200, `{"staged":[{"name":"trial","state":"gathering",`, "GET", "releases?most=2", ""},
		{200, `-a\n+t\n"}],"count":1}`, "GET", "releases/trial/diff", ""},
		{409, "cannot be resumed", "PUT", "releases/trial/resume", ""},
		{200, `"state":"paused"`, "PUT", "releases/trial/pause", ""},
		{409, "cannot be paused", "PUT", "releases/trial/pause", ""},
		{200, `"state":"gathering"`, "PUT", "releases/trial/resume", ""},
		{404, "no such staged release", "PUT", "releases/none/pause", ""},
		{404, "no such staged release", "GET", "releases/none/diff", ""},
		{200, `{"name":"trial","message":"withdrawn`, "PUT", "releases/trial/rollback", ""},
		{409, "already rolled back", "PUT", "releases/trial/rollback", ""},
		{409, "has ended", "GET", "releases/trial/diff", ""},
		{400, "want a number", "GET", "releases?most=x", ""},
		{404, "version is not in the retained history", "GET", "value" + at + "&version=9", ""},
		{404, "does not exist", "GET", "log?path=/none", ""},
		{400, "want a version number", "GET", "value" + at + "&version=x", ""},
		{400, "version=NUMBER", "PUT", "rollback" + at, ""},
		{400, "want a path like", "GET", "log", ""},
	} {
		if c.body == "\xff" {
			get("PUT", "/v1/config/value"+at, c.body)
			c.body = ""
		}
		if strings.HasSuffix(c.url, "most=1") {
			apply(t, node{tree})
		}
		if strings.HasSuffix(c.url, "most=2") {
			beginRollout(t, node{tree})
		}
		w := get(c.method, "/v1/config/"+c.url, c.body)
		if w.Code != c.code || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s %s = %d %s, want %d with %s", c.method, c.url, w.Code, w.Body, c.code, c.want)
		}
		r := httptest.NewRequestWithContext(t.Context(), c.method, "/v1/config/"+c.url, nil)
		route, params, err := router.FindRoute(r)
		if err != nil {
			t.Fatalf("%s %s is missing from the OpenAPI spec: %v", c.method, c.url, err)
		}
		response := &openapi3filter.ResponseValidationInput{
			RequestValidationInput: &openapi3filter.RequestValidationInput{Request: r, PathParams: params, Route: route},
			Status:                 w.Code, Header: w.Header(), Body: io.NopCloser(bytes.NewReader(w.Body.Bytes())),
			Options: &openapi3filter.Options{IncludeResponseStatus: true},
		}
		if err := openapi3filter.ValidateResponse(t.Context(), response); err != nil {
			t.Errorf("%s %s: response %s violates the OpenAPI spec: %v",
				c.method, c.url, w.Body, err)
		}
	}
}
