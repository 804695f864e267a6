package admin_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/restorewait"
)

func TestRestoreParameterSelectsLockHolders(t *testing.T) {
	const notCalled = -1
	for query, want := range map[string]time.Duration{
		"": restorewait.All, "?wait=all": restorewait.All, "?wait=none": restorewait.None,
		"?wait=true": notCalled,
	} {
		var got time.Duration = notCalled
		h, err := admin.Handler(admin.Config{Status: leaderStatus,
			Restore: func(ctx context.Context, _ io.Reader) (admin.Restored, error) {
				got = restorewait.Limit(ctx)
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
			t.Errorf("limit of a restore with %q = %v (status %d), want %v", query, got, w.Code, want)
		}
		if want == notCalled && w.Code != http.StatusBadRequest {
			t.Errorf("status of a restore with %q = %d, want 400", query, w.Code)
		}
	}
}
