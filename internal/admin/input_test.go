package admin

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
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

func TestEveryEndpointBelowV1RefusesUnknownParameters(t *testing.T) {
	h := FakeHandler(t, Config{})
	for _, e := range Endpoints() {
		if !strings.HasPrefix(e.Path, "/v1/") {
			continue
		}
		endpoint := e.Method + " " + e.Path
		for _, endpoint := range []string{endpoint, strings.Replace(endpoint, "GET ", "HEAD ", 1)} {
			w := sendInput(t, h, endpoint, "dry_run=true")
			if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), `"dry_run"`) {
				t.Errorf("%s?dry_run=true = %d %s, want a refusal of the parameter", endpoint, w.Code, w.Body)
			}
			if w := sendInput(t, h, endpoint, "_=17"); strings.Contains(w.Body.String(), "parameter") {
				t.Errorf("%s?_=17 = %d %s, want the parameter to be ignored", endpoint, w.Code, w.Body)
			}
		}
	}
}

func TestRefusalOfFamiliarParameterNamesItsEquivalent(t *testing.T) {
	h := FakeHandler(t, Config{})
	for _, c := range []struct{ endpoint, query, want string }{
		{"GET /v1/services/api", "version=2", "meta=version="},
		{"GET /v1/services/api", "passing", `"ready"`},
		{"PUT /v1/services/api/a", "ttl=5s", "in the body"},
		{"GET /v1/http_sd", "tag=a", "meta=KEY=VALUE"},
		{"PUT /v1/config/value", "cas=1", "seen=VERSION"},
		{"POST /v1/restore", "path=/a", "/v1/restore/subtree"},
	} {
		if w := sendInput(t, h, c.endpoint, c.query); !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s?%s = %d %s, want the hint %s", c.endpoint, c.query, w.Code, w.Body, c.want)
		}
	}
}

func TestProbesAndCommandsIgnoreUnknownParameters(t *testing.T) {
	h := FakeHandler(t, Config{})
	for _, endpoint := range []string{"GET /", "GET /healthz", "OPTIONS /healthz", "GET /metrics",
		"GET /commands", "POST /commands/ruok", "GET /commands/stat_reset"} {
		if w := sendInput(t, h, endpoint, "verbose&module=a"); w.Code != http.StatusOK {
			t.Errorf("%s with unknown parameters = %d %s, want 200", endpoint, w.Code, w.Body)
		}
	}
}

func TestChangingCommandsRefuseRestrictions(t *testing.T) {
	h := FakeHandler(t, Config{})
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
