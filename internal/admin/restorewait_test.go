package admin_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
)

func TestRestoreParameterSelectsLockHolders(t *testing.T) {
	const notCalled = ""
	for query, want := range map[string]string{
		"": "Restore", "?wait=all": "Restore", "?wait=none": "RestoreNow",
		"?wait=true": notCalled,
	} {
		got := notCalled
		h := admin.FakeHandler(t, admin.Config{Status: leaderStatus,
			Node: admin.FakeNode{Called: func(call string) error {
				got = call
				return nil
			}}.Open})
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost,
			"http://localhost/v1/restore"+query, http.NoBody)
		r.RemoteAddr = "127.0.0.1:1"
		r.Header.Set("Strata-Confirm", "restore")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if got != want {
			t.Errorf("a restore with %q called %q (status %d), want %q", query, got, w.Code, want)
		}
		if want == notCalled && w.Code != http.StatusBadRequest {
			t.Errorf("status of a restore with %q = %d, want 400", query, w.Code)
		}
	}
}
