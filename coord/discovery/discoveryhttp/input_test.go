package discoveryhttp_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
)

func TestEveryEndpointRefusesIgnoredInput(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f, stop := c.frontend(t, discoveryhttp.Config{})
		defer stop()
		doc, _ := loadOpenAPI(t)
		for path, item := range doc.Paths.Map() {
			path := strings.NewReplacer("{service}", "api", "{id}", "a:1").Replace(path)
			for method, op := range item.Operations() {
				queries := []string{"dry=true", "dry-run=True", "seen=0"}
				for _, p := range op.Parameters {
					if p.Value.Schema.Value.Type.Is("boolean") {
						queries = append(queries, p.Value.Name+"=yes")
					}
				}
				for _, query := range queries {
					name, _, _ := strings.Cut(query, "=")
					code, text := f.request(method, path+"?"+query, "")
					if code != http.StatusBadRequest || !strings.Contains(text, name) {
						t.Errorf("%s %s?%s = %d %s, want 400 about %s", method, path, query, code, text, name)
					}
				}

				if method == http.MethodGet {
					continue
				}
				r, w := httptest.NewRequestWithContext(t.Context(), method, path, nil), httptest.NewRecorder()
				r.Header.Set("If-Match", "*")
				f.ServeHTTP(w, r)
				if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "If-Match") {
					t.Errorf("%s %s with If-Match = %d %s, want 400", method, path, w.Code, w.Body)
				}
			}
		}
	})
}

func TestDrainAcceptsPythonBoolean(t *testing.T) {
	withControlPlane(t, discoveryhttp.Config{}, func(t *testing.T, f *frontend) {
		f.wantResponse(201, "", "PUT", api+"/a:1", "")
		for _, c := range []struct {
			force string
			want  int
		}{{"False", 404}, {"True", 200}} {
			// OpenAPI has only lower-case booleans, so f.request would fail the test.
			w := httptest.NewRecorder()
			f.ServeHTTP(w, httptest.NewRequest(http.MethodPut, api+"/b:1/drain?force="+c.force, nil))
			if w.Code != c.want {
				t.Errorf("drain with force=%s = %d %s, want %d", c.force, w.Code, w.Body, c.want)
			}
		}
	})
}
