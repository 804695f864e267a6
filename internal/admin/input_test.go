package admin

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api/httpinput"
)

// sendInput sends a request to an endpoint like "PUT /v1/limits". The extra is a query, or a
// header with a colon.
func sendInput(t *testing.T, h http.Handler, endpoint, extra string) *httptest.ResponseRecorder {
	t.Helper()
	method, target, _ := strings.Cut(regexp.MustCompile(`\{\w+\}`).ReplaceAllString(endpoint, "x"), " ")
	r := httptest.NewRequestWithContext(t.Context(), method, target, http.NoBody)
	if name, value, isHeader := strings.Cut(extra, ":"); isHeader {
		r.Header.Set(name, value)
	} else {
		r.URL.RawQuery = extra
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// bareHandler returns a handler without callbacks, in which a request that reaches its endpoint
// usually gets status 501.
func bareHandler(t *testing.T) http.Handler {
	t.Helper()
	h := FakeHandler(t, Config{Status: func() Status { return Status{} }})
	return h
}

// The handlers of configuration and services route and check their own requests.
func TestEveryEndpointRefusesUnknownParameters(t *testing.T) {
	h := bareHandler(t)
	for endpoint := range httpinput.Endpoints() {
		if strings.Contains(endpoint, "/v1/config/") || strings.Contains(endpoint, "/v1/services/") {
			continue
		}
		for _, endpoint := range []string{endpoint, strings.Replace(endpoint, "GET ", "HEAD ", 1)} {
			if w := sendInput(t, h, endpoint, "dry_run=true"); !strings.Contains(w.Body.String(), `"dry_run"`) {
				t.Errorf("%s?dry_run=true = %d %s, want a refusal of the parameter", endpoint, w.Code, w.Body)
			}
			if w := sendInput(t, h, endpoint, "_=17"); strings.Contains(w.Body.String(), "parameter") {
				t.Errorf("%s?_=17 = %d %s, want the parameter to be ignored", endpoint, w.Code, w.Body)
			}
		}
	}
}

func TestProbesAndCommandsIgnoreUnknownParameters(t *testing.T) {
	h := bareHandler(t)
	for _, endpoint := range []string{"GET /", "GET /healthz", "OPTIONS /healthz", "GET /metrics",
		"GET /commands", "POST /commands/ruok", "GET /commands/stat_reset"} {
		if w := sendInput(t, h, endpoint, "verbose&module=a"); w.Code != http.StatusOK {
			t.Errorf("%s with unknown parameters = %d %s, want 200", endpoint, w.Code, w.Body)
		}
	}
}

func TestChangingCommandsRefuseRestrictions(t *testing.T) {
	h := bareHandler(t)
	for _, endpoint := range []string{"POST /commands/restore", "GET /commands/srst", "POST /commands/stmk"} {
		for _, extra := range []string{"dry=true", "Dry_Run=1", "seen=0", "path=/a", "a=1;dry=1", "If-Match:*"} {
			method, _, _ := strings.Cut(endpoint, " ")
			if w := sendInput(t, h, endpoint, extra); !strings.HasPrefix(w.Body.String(), method+" /") {
				t.Errorf("%s with %s = %d %s, want a refusal", endpoint, extra, w.Code, w.Body)
			}
		}
	}
}

func TestBackupAcceptsPythonBoolean(t *testing.T) {
	var got bool
	h := FakeHandler(t, Config{
		Status: func() Status { return Status{} },
		Node: FakeNode{OnBackup: func(_ io.Writer, stale bool) error {
			got = stale
			return nil
		}}.Open,
	})
	sendInput(t, h, "GET /v1/backup", "stale=True")
	if !got {
		t.Error("the backup with stale=True is not stale")
	}
}

func TestRouteChangeAcceptsPythonBooleans(t *testing.T) {
	var got coord.RouteChange
	h := FakeHandler(t, Config{
		Status: func() Status { return Status{} },
		Node: FakeNode{OnChangeRoutes: func(c coord.RouteChange) (coord.RoutePlan, error) {
			got = c
			return coord.RoutePlan{}, nil
		}}.Open,
	})
	sendInput(t, h, "POST /v1/routes", "remove=/a&dry=True&hide=True&move=1&discard-hidden=T")
	if !got.Dry || !got.Hide || !got.Move || !got.DiscardHidden {
		t.Errorf("change = %+v, want all booleans true", got)
	}
}
