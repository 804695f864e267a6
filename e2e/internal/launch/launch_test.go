package launch

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestRequestChecksStatus(t *testing.T) {
	for _, c := range []struct {
		method string
		status int
		ok     bool
	}{
		{http.MethodGet, http.StatusOK, true},
		{http.MethodGet, http.StatusNoContent, false},
		{http.MethodPut, http.StatusNoContent, true},
		{http.MethodPut, http.StatusServiceUnavailable, false},
	} {
		admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
		}))
		s := Server{Admin: admin.Listener.Addr().String()}
		if _, err := s.Request(c.method, "/", "", ""); (err == nil) != c.ok {
			t.Errorf("%s with status %d = %v, want success: %t", c.method, c.status, err, c.ok)
		}
		admin.Close()
	}
}

func startScript(t *testing.T, script string) *Server {
	t.Helper()
	platform.SkipOnWindows(t, platform.NoShell)
	s := &Server{Name: "script", Program: "sh", Args: []string{"-c", script}}
	s.StartForTest(t)
	return s
}

func TestWaitReadyRecordsAddresses(t *testing.T) {
	s := startScript(t, "echo ready clients=c members=m admin=a agents=g; exec sleep 600")
	if err := s.WaitReady(); err != nil {
		t.Fatal(err)
	}
	if got := s.ZK + s.Bind + s.Admin + s.Agents; got != "cmag" {
		t.Errorf("addresses = %q, want cmag", got)
	}
}

func TestWaitReadyFailsWithoutReadyLine(t *testing.T) {
	err := startScript(t, "echo reason >&2").WaitReady()
	if err == nil || !strings.Contains(err.Error(), "has exited") ||
		!strings.Contains(err.Error(), "reason") {
		t.Errorf("WaitReady after an exit = %v, want an error with the log", err)
	}
	s := startScript(t, "echo not ready yet; exec sleep 600")
	s.Timeout = 100 * time.Millisecond
	if err := s.WaitReady(); err == nil || !strings.Contains(err.Error(), "is not ready after") {
		t.Errorf("WaitReady = %v, want a timeout", err)
	}
}
