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
)

// Checks of a path, a port or a certificate go to the address that the instance has registered.
func TestChecksAskTheInstance(t *testing.T) {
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
	for code, want := range map[int32]error{200: nil, 429: discovery.ErrWarning, 503: errSick} {
		status.Store(code)
		for what, ask := range map[string]func() error{
			"http": func() error {
				return discovery.HTTP("/healthz", time.Minute).Ask(t.Context(), addr(plain))
			},
			"https": func() error {
				return discovery.HTTPS("/healthz", trust, time.Minute).Ask(t.Context(),
					addr(secure))
			},
		} {
			err := ask()
			if (err == nil) != (want == nil) ||
				errors.Is(err, discovery.ErrWarning) != (want == discovery.ErrWarning) ||
				err != nil && !strings.Contains(err.Error(), "the database is slow") {
				t.Errorf("%s answers %d: %v", what, code, err)
			}
		}
	}
	if err := discovery.TLS(trust, time.Minute).Ask(t.Context(), addr(secure)); err != nil {
		t.Error(err)
	}
	if err := discovery.TLS(nil, time.Minute).Ask(t.Context(), addr(secure)); err == nil {
		t.Error("a certificate that nobody trusts passes")
	}
	if err := discovery.HTTPS("healthz", trust, time.Minute).Ask(t.Context(),
		addr(secure)); err == nil {
		t.Error("a path without a slash passes")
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
		t.Error("nobody listens, and the check is content")
	}
}

func TestCheckOfAPort(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		var asked atomic.Value
		check := discovery.Check{Port: "admin", Ask: func(_ context.Context, addr string) error {
			asked.Store(addr)
			return nil
		}}
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: check,
			Ports: map[string]int{"admin": 2}})
		if asked.Load() != "a:2" {
			t.Errorf("asked %v", asked.Load())
		}
		unregister(t, r)
		r = m.register(t, discovery.Instance{Addr: "a:1", Check: check})
		if err := r.Err(); err == nil || !strings.Contains(err.Error(), `no port "admin"`) {
			t.Errorf("without the port: %v", err)
		}
		unregister(t, r)
	})
}

func TestCommand(t *testing.T) {
	t.Parallel()
	run := func(wait time.Duration, script string, args ...string) error {
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		defer cancel()
		args = append([]string{"-c", script, "sh"}, args...)
		return discovery.Command(time.Minute, "sh", args...).Probe(ctx)
	}
	if err := run(time.Minute, `test "$1" = '$(exit 3); *'`, `$(exit 3); *`); err != nil {
		t.Errorf("the arguments were read by a shell: %v", err)
	}
	err := run(time.Minute, "echo 91% full; exit 1")
	if !errors.Is(err, discovery.ErrWarning) || !strings.Contains(err.Error(), "91% full") {
		t.Errorf("exit code 1: %v", err)
	}
	err = run(time.Minute, "yes | head -c 1000000; exit 2")
	if err == nil || errors.Is(err, discovery.ErrWarning) || len(err.Error()) > 300 {
		t.Errorf("exit code 2: %v", err)
	}
	began := time.Now()
	err = run(100*time.Millisecond, "sleep 60 & wait")
	if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > 30*time.Second {
		t.Errorf("a program that hangs: %v after %v", err, time.Since(began))
	}
}
