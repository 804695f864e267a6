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

// Some frameworks refuse a request without an Accept header.
func TestHTTPChecksAcceptAnyContentTypeByDefault(t *testing.T) {
	t.Parallel()
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusTeapot) // fails the check, whose error quotes the body
		fmt.Fprint(w, "accept=", r.Header["Accept"])
	})
	plain, secure := httptest.NewServer(echo), httptest.NewTLSServer(echo)
	defer plain.Close()
	defer secure.Close()
	config := secure.Client().Transport.(*http.Transport).TLSClientConfig
	ask := func(c discovery.Check, s *httptest.Server) error {
		return c.Ask(t.Context(), s.Listener.Addr().String())
	}
	json := http.Header{"accept": {"application/json"}}

	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"path":       {ask(discovery.HTTP("/", time.Minute), plain), "accept=[*/*]"},
		"URL":        {discovery.HTTP(plain.URL, time.Minute).Probe(t.Context()), "accept=[*/*]"},
		"HTTPS":      {ask(discovery.HTTPS("/", config, time.Minute), secure), "accept=[*/*]"},
		"own header": {ask(discovery.HTTPWithHeader("/", json, time.Minute), plain), "accept=[application/json]"},
	} {
		if !strings.HasSuffix(fmt.Sprint(c.err), c.want) {
			t.Errorf("%s: check = %v, want %s", name, c.err, c.want)
		}
	}
}
