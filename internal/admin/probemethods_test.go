package admin_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
)

func TestProbesAcceptTheMethodsOfLoadBalancers(t *testing.T) {
	h := admin.FakeHandler(t, admin.Config{
		Status: leaderStatus, Access: &admin.Access{},
		Quorum: func() error { return errors.New("no quorum") },
	})
	for target, want := range map[string]int{
		"/healthz": http.StatusOK, "/readyz": http.StatusOK,
		"/readyz?for=quorum": http.StatusServiceUnavailable,
	} {
		for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodOptions} {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, target, nil))
			if w.Code != want {
				t.Errorf("%s %s = %d, want %d", method, target, w.Code, want)
			}
		}
	}
}
