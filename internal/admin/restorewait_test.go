package admin_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
)

func TestRestoreParameterSelectsLockHolders(t *testing.T) {
	const notCalled = "not called"
	for query, want := range map[string]string{
		"": "false", "?wait=all": "false", "?wait=none": "true",
		"?wait=true": notCalled,
	} {
		got := notCalled
		h, err := admin.Handler(admin.Config{Status: leaderStatus,
			Restore: func(_ context.Context, _ io.Reader, now bool) (admin.Restored, error) {
				got = strconv.FormatBool(now)
				return admin.Restored{}, nil
			}})
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost,
			"http://localhost/v1/restore"+query, http.NoBody)
		r.RemoteAddr = "127.0.0.1:1"
		r.Header.Set("Strata-Confirm", "restore")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if got != want {
			t.Errorf("argument now of a restore with %q = %v (status %d), want %v", query, got, w.Code, want)
		}
		if want == notCalled && w.Code != http.StatusBadRequest {
			t.Errorf("status of a restore with %q = %d, want 400", query, w.Code)
		}
	}
}
