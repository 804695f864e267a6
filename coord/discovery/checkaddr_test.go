package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestChecksUseRegisteredAddress(t *testing.T) {
	t.Parallel()
	var status atomic.Int32
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		w.WriteHeader(int(status.Load()))
		fmt.Fprintln(w, "the database is slow")
	})
	plain, secure := httptest.NewServer(handler), httptest.NewUnstartedServer(handler)
	secure.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	secure.StartTLS()
	defer plain.Close()
	defer secure.Close()
	trust := secure.Client().Transport.(*http.Transport).TLSClientConfig
	addr := func(s *httptest.Server) string { return s.Listener.Addr().String() }
	for code, want := range map[int32]error{200: nil, 429: discovery.ErrWarning, 503: errUnhealthy} {
		status.Store(code)
		for scheme, check := range map[string]func() error{
			"http": func() error {
				return discovery.HTTP("/healthz", time.Minute).Ask(t.Context(), addr(plain))
			},
			"https": func() error {
				return discovery.HTTPS("/healthz", trust, time.Minute).Ask(t.Context(),
					addr(secure))
			},
		} {
			err := check()
			if (err == nil) != (want == nil) ||
				errors.Is(err, discovery.ErrWarning) != (want == discovery.ErrWarning) ||
				err != nil && !strings.Contains(err.Error(), "the database is slow") {
				t.Errorf("%s check with status %d = %v, want %v with the response body",
					scheme, code, err, want)
			}
		}
	}
	if err := discovery.TLS(trust, time.Minute).Ask(t.Context(), addr(secure)); err != nil {
		t.Error(err)
	}
	if err := discovery.TLS(nil, time.Minute).Ask(t.Context(), addr(secure)); err == nil {
		t.Error("TLS check of an untrusted certificate = nil, want an error")
	}
	if err := discovery.HTTPS("healthz", trust, time.Minute).Ask(t.Context(),
		addr(secure)); err == nil {
		t.Error("HTTPS check of a path without a leading slash = nil, want an error")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := discovery.TCP("", time.Minute).Ask(t.Context(), l.Addr().String()); err != nil {
		t.Error(err)
	}
	l.Close()
	if err := discovery.TCP("", time.Minute).Ask(t.Context(), l.Addr().String()); err == nil {
		t.Error("TCP check of a closed port = nil, want an error")
	}
}

func TestCheckUsesNamedPort(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		var checked atomic.Value
		check := discovery.Check{Port: "admin", Ask: func(_ context.Context, addr string) error {
			checked.Store(addr)
			return nil
		}}
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: check,
			Ports: map[string]int{"admin": 2}})
		if checked.Load() != "a:2" {
			t.Errorf("checked address = %v, want a:2", checked.Load())
		}
		unregister(t, r)
		r = m.register(t, discovery.Instance{Addr: "a:1", Check: check})
		if err := r.Err(); err == nil || !strings.Contains(err.Error(), `no port "admin"`) {
			t.Errorf("Err() = %v, want an error about the missing port", err)
		}
		unregister(t, r)
	})
}

func TestCommandCheckMapsExitStatusToState(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoShell)
	t.Parallel()
	run := func(wait time.Duration, script string, args ...string) error {
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		defer cancel()
		args = append([]string{"-c", script, "sh"}, args...)
		return discovery.Command(time.Minute, "sh", args...).Probe(ctx)
	}
	if err := run(time.Minute, `test "$1" = '$(exit 3); *'`, `$(exit 3); *`); err != nil {
		t.Errorf("Probe() = %v, want arguments to be passed without shell expansion", err)
	}
	for script, warns := range map[string]bool{
		"echo DISK WARNING - 91% full; exit 1":           true,
		"printf '91%% full %0300d WARNING' 0; exit 1":    true,
		"echo locale >&2; echo WARNING 91% full; exit 1": true,
		"echo WARNING:root:91% full >&2; exit 1":         false,
		"echo 91% full; exit 1":                          false,
		"echo 91% full: warning; exit 1":                 false,
		"echo 91% full; echo WARNING; exit 1":            false,
		"echo 91% full, which is above WARNING; exit 2":  false,
	} {
		err := run(time.Minute, script)
		if err == nil || errors.Is(err, discovery.ErrWarning) != warns ||
			!strings.Contains(err.Error(), "91% full") {
			t.Errorf("Probe() of %q = %v, want an error with the output, and warning = %t",
				script, err, warns)
		}
	}
	err := run(time.Minute, "yes | head -c 1000000; exit 2")
	if err == nil || errors.Is(err, discovery.ErrWarning) || len(err.Error()) > 300 {
		t.Errorf("Probe() with exit status 2 = %v, want a short error other than ErrWarning", err)
	}
	began := time.Now()
	err = run(100*time.Millisecond, "sleep 60 & wait")
	if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > 30*time.Second {
		t.Errorf("Probe() of a hanging command = %v after %v, want a prompt DeadlineExceeded",
			err, time.Since(began))
	}
}
