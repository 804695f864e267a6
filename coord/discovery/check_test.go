package discovery_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

func TestChecksSendServerNameAndHeaders(t *testing.T) {
	t.Parallel()
	// The handler fails the check, so that the error shows what it received.
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusTeapot)
		if r.TLS != nil {
			fmt.Fprintf(w, "sni=%s ", r.TLS.ServerName)
		}
		fmt.Fprintf(w, "host=%s token=%s.", r.Host, r.Header.Get("X-Token"))
	})
	plain, secure := httptest.NewServer(echo), httptest.NewUnstartedServer(echo)
	secure.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	secure.StartTLS()
	defer plain.Close()
	defer secure.Close()
	addr := secure.Listener.Addr().String()
	for _, c := range []struct {
		serverName string
		header     http.Header
		want       string
	}{
		{"", nil, "sni= host=" + addr + " token=."},
		{"example.com", http.Header{"X-Token": {"t"}}, "sni=example.com host=example.com token=t."},
		{"", http.Header{"host": {"example.com:8443"}}, "sni=example.com host=example.com:8443 "},
		{"example.com", http.Header{"Host": {"web"}}, "sni=example.com host=web "},
		{"wrong.test", nil, "not wrong.test"},
	} {
		config := secure.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
		config.ServerName = c.serverName
		check := discovery.HTTPSWithHeader("/", config, c.header, time.Minute)
		if err := check.Ask(t.Context(), addr); err == nil ||
			!strings.Contains(err.Error(), c.want) {
			t.Errorf("%q, %v: got %v, want %q", c.serverName, c.header, err, c.want)
		}
		if config.ServerName != c.serverName {
			t.Error("the caller's TLS configuration was modified")
		}
	}
	check := discovery.HTTPWithHeader("/", http.Header{"Host": {"web"}, "X-Token": {"t"}}, 0)
	if err := check.Ask(t.Context(), plain.Listener.Addr().String()); err == nil ||
		!strings.Contains(err.Error(), "host=web token=t.") {
		t.Errorf("plain HTTP: got %v", err)
	}
}

// A check's error is published in the instance's znode.
func TestHTTPCheckOmitsPasswordFromErrors(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	check := discovery.HTTP("http://probe:secret@"+server.Listener.Addr().String(), time.Minute)
	if err := check.Probe(t.Context()); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("Probe() = %v, want an error without the password", err)
	}
}

func TestHTTPCheckSendsCredentialsOfURL(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "probe" || password != "secret" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer server.Close()
	check := discovery.HTTP("http://probe:secret@"+server.Listener.Addr().String(), time.Minute)
	if err := check.Probe(t.Context()); err != nil {
		t.Errorf("Probe() = %v, want nil", err)
	}
}
