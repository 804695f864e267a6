package admin_test

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// timedGet sends a GET request to h and measures how long it takes.
func timedGet(h http.Handler, path string) (code int, body string, took time.Duration) {
	begun, w := time.Now(), httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code, w.Body.String(), time.Since(begun)
}

func TestDiagnosticsRespondWhileMemberIsStalled(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var hangs atomic.Pointer[chan struct{}]
		blockIfStalled := func() {
			if until := hangs.Load(); until != nil {
				<-*until
			}
		}
		var log admin.Log
		logger := log.Over(slog.New(slog.NewTextHandler(io.Discard, nil)))
		h := admin.FakeHandlerWith(t, admin.Config{
			Status:  func() admin.Status { blockIfStalled(); return leaderStatus() },
			Ready:   func() error { blockIfStalled(); return nil },
			Traffic: func() admin.Traffic { blockIfStalled(); return admin.Traffic{Received: 5} },
			Hangs: func() []coord.Hang {
				if hangs.Load() == nil {
					return nil
				}
				return []coord.Hang{{What: "the tree is locked", For: 3 * time.Second,
					In: "admin_test.TestDiagnosticsRespondWhileMemberIsStalled.func1.1"}}
			},
			Disk: func() *admin.Disk { blockIfStalled(); return &admin.Disk{Dir: "/data"} },
			Log:  &log, Connections: 16, Logger: logger,
		}, func(http.ResponseWriter, *http.Request) { blockIfStalled() })
		if code, body, _ := timedGet(h, "/v1/status"); code != 200 || strings.Contains(body, "hangs") {
			t.Fatalf("status of a healthy member = %d %s, want 200 without hangs", code, body)
		}
		logger.Warn("test warning")

		until := make(chan struct{})
		hangs.Store(&until)
		for range 14 { // use every connection that is allowed to block
			go timedGet(h, "/v1/services")
		}
		synctest.Wait()
		if code, body, took := timedGet(h, "/v1/services"); code != 503 || took != 0 {
			t.Errorf("request above the limit = %d %s after %v, want an immediate 503",
				code, body, took)
		}
		var s admin.Status
		_, body, took := timedGet(h, "/v1/status")
		if err := json.Unmarshal([]byte(body), &s); err != nil {
			t.Fatal(err, body)
		}
		if took > time.Second || s.Ready || s.AsOf == nil || s.Member != "one" ||
			len(s.Hangs) != 2 ||
			!strings.HasPrefix(s.Hangs[0],
				"reading the member's status has been blocked for 500ms: see goroutine ") ||
			!strings.HasPrefix(s.Hangs[1], "the tree is locked, for 3s: see goroutine ") {
			t.Errorf("status after %v = %+v, want the last known status with two hangs within 1s",
				took, s)
		}
		for path, want := range map[string]string{
			"/healthz": "ok", "/readyz": "this member is stalled", "/metrics": "\nstrata_hangs 2\n",
			"/v1/debug": "test warning", "/debug/pprof/": "goroutine",
			"/debug/pprof/goroutine?debug=1": "admin_test",
		} {
			if _, body, took := timedGet(h, path); !strings.Contains(body, want) ||
				took > 2*time.Second {
				t.Errorf("GET %s took %v and returned %s, want %q within 2s",
					path, took, body, want)
			}
		}
		hangs.Store(nil)
		close(until)
		synctest.Wait()
		if code, body, took := timedGet(h, "/readyz"); code != 200 || took != 0 {
			t.Errorf("/readyz after recovery = %d %s after %v, want an immediate 200",
				code, body, took)
		}
	})
}

func TestProfilesRequireBackupRole(t *testing.T) {
	s := serve(t, admin.Config{Status: leaderStatus, Access: &admin.Access{Users: func() []admin.User {
		return []admin.User{{Name: "eve", Role: admin.Reads, Token: "a-token-of-eve"},
			{Name: "bob", Role: admin.BacksUp, Token: "a-token-of-bob"}}
	}}})
	for _, c := range []struct {
		path, token string
		want        int
	}{
		{"/v1/debug", "a-token-of-eve", 403}, {"/debug/pprof/heap", "a-token-of-eve", 403},
		{"/debug/pprof/heap", "", 401}, {"/debug/pprof/heap?gc=1", "a-token-of-bob", 200},
		{"/v1/debug", "a-token-of-bob", 200}, {"/debug/pprof/none", "a-token-of-bob", 404},
		{"/debug/pprof/profile?seconds=1000", "a-token-of-bob", 400},
		{"/debug/pprof/heap?debug=x", "a-token-of-bob", 400},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL+c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+c.token)
		a, err := s.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		a.Body.Close()
		if a.StatusCode != c.want {
			t.Errorf("%s with %q: %s, want %d", c.path, c.token, a.Status, c.want)
		}
	}
}
