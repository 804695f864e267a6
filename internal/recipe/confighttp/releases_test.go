package confighttp_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
)

func TestReleaseDetailsNameTheRollback(t *testing.T) {
	f := newFixture(t)
	p, err := release.Prepare(t.Context(), node{f.tree},
		release.Release{Name: "sale", Changes: []release.Change{{Path: valuePath, Value: []byte("1")}}})
	if err == nil {
		_, err = p.Apply(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	undone := func(method, target string) string {
		w := httptest.NewRecorder()
		f.handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, "/v1/config/releases/"+target, nil))
		var r confighttp.Release
		if err := json.Unmarshal(w.Body.Bytes(), &r); err != nil || w.Code != http.StatusOK {
			t.Fatalf("%s %s = %d %s, want a release", method, target, w.Code, w.Body)
		}
		return r.Undone
	}

	if got := undone(http.MethodGet, "sale"); got != "" {
		t.Errorf("undone before the rollback = %q, want none", got)
	}
	undone(http.MethodPut, "sale/rollback")
	if got := undone(http.MethodGet, "sale"); got != "sale-undone" {
		t.Errorf("undone = %q, want sale-undone", got)
	}
}
