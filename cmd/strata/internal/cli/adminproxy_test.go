package cli

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
)

func TestOnlyExplicitAdminURLUsesProxy(t *testing.T) {
	member := serveStatus(t, &admin.Status{Member: "one", Ready: true})
	peerPort := servePeerPort(t, "one", member.URL)
	failing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer failing.Close()
	closed := httptest.NewServer(nil)
	closed.Close()

	for _, c := range []struct {
		name    string
		args    []string
		env     map[string]string
		proxied bool
	}{
		{"--members", []string{"--members", peerPort}, nil, false},
		{"STRATA_MEMBERS", nil, map[string]string{"STRATA_MEMBERS": peerPort}, false},
		{"--members with STRATA_ADMIN", []string{"--members", peerPort},
			map[string]string{"STRATA_ADMIN": member.URL}, false},
		{"--admin", []string{"--admin", member.URL}, nil, true},
		{"STRATA_ADMIN", nil, map[string]string{"STRATA_ADMIN": member.URL}, true},
	} {
		for state, proxy := range map[string]*httptest.Server{"failing": failing, "closed": closed} {
			t.Run(c.name+" with a "+state+" proxy", func(t *testing.T) {
				client := newAdminClient(t, c.args...)
				client.defaultHost = member.Listener.Addr().String()
				client.envProxy = http.ProxyURL(&url.URL{Scheme: "http",
					User: url.UserPassword("alice", "secret"), Host: proxy.Listener.Addr().String()})
				for name, value := range c.env {
					t.Setenv(name, value)
				}
				err := client.Get(t.Context(), "/v1/status", new(admin.Status))
				switch {
				case !c.proxied && err != nil:
					t.Errorf("Get = %v, want nil", err)
				case !c.proxied:
				case err == nil || !strings.Contains(err.Error(), "through the proxy "+proxy.URL):
					t.Errorf("Get = %v, want an error that names the proxy", err)
				case strings.Contains(err.Error(), "secret"):
					t.Errorf("Get = %v, which reveals the proxy's password", err)
				}
			})
		}
	}
}
