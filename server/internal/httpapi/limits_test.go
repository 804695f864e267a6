package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestLimitChangesRefuseEmptySelector(t *testing.T) {
	t.Parallel()
	for _, method := range []string{http.MethodPut, http.MethodDelete} {
		for _, name := range []string{"client", "session", "identity", "tag", "path"} {
			target, w := "/v1/limits?op=write&rate=1&"+name+"=", httptest.NewRecorder()
			new(Limits).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, target, nil))
			if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), name+" selector is empty") {
				t.Errorf("%s %s = %d %s, want 400 about the selector", method, target, w.Code, w.Body)
			}
		}
	}
}
