package confighttp_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

func TestEveryEndpointRefusesUnknownParameters(t *testing.T) {
	doc, err := openapi3.NewLoader().LoadFromFile("openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	f := newFixture(t)
	for path, item := range doc.Paths.Map() {
		route := strings.NewReplacer("/v1/config/", "", "{name}", "sale").Replace(path)
		for method := range item.Operations() {
			w := f.send(method, route+"?dry_run=true", "")
			if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), `"dry_run"`) {
				t.Errorf("%s %s?dry_run=true = %d %s, want 400 about the parameter", method, path, w.Code, w.Body)
			}
		}
	}
}
