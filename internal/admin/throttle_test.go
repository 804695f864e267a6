package admin_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// Every endpoint has one of these rate-limiting policies.
const (
	limited            = "rate limits apply"
	exemptAdmin        = "exempt: operators need access during an overload"
	exemptRegistration = "exempt: it keeps service registrations accurate"
	exemptLease        = "exempt: a delay would cost the holder its lock, or block the next one"
)

// endpointPolicies has the policy of each endpoint of the admin listener.
var endpointPolicies = map[string]string{
	"GET /v1/tree": limited, "GET /v1/tree/find": limited, "GET /v1/tree/value": limited,
	"DELETE /v1/tree": limited, "GET /v1/locks": limited, "GET /v1/shards": limited,
	"/v1/config/":  limited,
	"/v1/services": limited, "/v1/services/": limited, "/v1/http_sd": limited,
	"/v1/openapi.yaml": limited, "GET /v1/locks/openapi.yaml": limited,

	"PUT /v1/config/value": limited, "PUT /v1/config/rollback": limited,
	"GET /v1/locks/holder": limited, "POST /v1/locks/holder": limited,
	"PUT /v1/locks/holder": exemptLease, "DELETE /v1/locks/holder": exemptLease,

	"PUT /v1/services/{service}/{id}/drain":    exemptRegistration,
	"DELETE /v1/services/{service}/{id}/drain": exemptRegistration,
	"PUT /v1/services/{service}/-/policy":      exemptRegistration,
	"DELETE /v1/services/{service}":            exemptRegistration,

	"GET /{$}": exemptAdmin, "GET /page/{file}": exemptAdmin, "GET /healthz": exemptAdmin,
	"GET /readyz": exemptAdmin, "GET /metrics": exemptAdmin, "GET /v1/access": exemptAdmin,
	"GET /v1/disk": exemptAdmin, "GET /v1/status": exemptAdmin, "GET /v1/debug": exemptAdmin,
	"GET /debug/pprof/{$}": exemptAdmin, "GET /debug/pprof/{name}": exemptAdmin,
	"GET /v1/security": exemptAdmin, "POST /v1/backup/stored": exemptAdmin,
	"GET /v1/backup": exemptAdmin, "GET /v1/outcome": exemptAdmin, "POST /v1/outcome": exemptAdmin,
	"DELETE /v1/sessions/{id}": exemptAdmin,

	"OPTIONS /healthz": exemptAdmin,
	"OPTIONS /readyz":  exemptAdmin,
	"POST /page/diff":  exemptAdmin,
	"GET /v1/verify":   exemptAdmin,
	"GET /v1/sessions": exemptAdmin,
	"GET /v1/restore":  exemptAdmin,
	"POST /v1/restore": exemptAdmin, "GET /v1/routes": exemptAdmin, "POST /v1/routes": exemptAdmin,
	"GET /v1/members": exemptAdmin, "POST /v1/members/{name}": exemptAdmin, "POST /v1/leave": exemptAdmin,
	"POST /v1/prepare-stop": exemptAdmin, "POST /v1/restore/subtree": exemptAdmin,
	"POST /v1/finalize": exemptAdmin,
	"GET /v1/upgrade":   exemptAdmin,
	"POST /v1/upgrade":  exemptAdmin, "GET /v1/traffic": exemptAdmin, "GET /v1/traffic/": exemptAdmin,
	"/v1/limits": exemptAdmin, "/v1/limits/": exemptAdmin, "GET /commands": exemptAdmin,
	"GET /commands/{$}": exemptAdmin, "/commands/{name}": exemptAdmin,
}

func TestEveryEndpointFollowsItsRateLimitPolicy(t *testing.T) {
	var c httpapi.Limits
	c.Init(httpapi.NewTraffic(0, slog.New(slog.DiscardHandler)), 0, slog.New(slog.DiscardHandler))
	h := admin.FakeHandler(t, admin.Config{Public: c.Throttle,
		Status: func() admin.Status { return admin.Status{} }})
	if err := c.Gate.Set([]traffic.Limit{{Client: "10.0.0.7", Rate: 0.001}}); err != nil {
		t.Fatal(err)
	}
	call := func(method, path string) int {
		r, w := httptest.NewRequest(method, path, nil), httptest.NewRecorder()
		r.RemoteAddr = "10.0.0.7:4000"
		h.ServeHTTP(w, r)
		return w.Code
	}
	call("GET", "/v1/tree") // uses up the burst
	unseen, wildcards := maps.Clone(endpointPolicies), regexp.MustCompile(`\{\w+\}`)
	for _, p := range admin.Paths() {
		method, path, found := strings.Cut(p.Pattern, " ")
		if !found {
			method, path = http.MethodGet, p.Pattern
		}
		path = wildcards.ReplaceAllString(strings.TrimSuffix(path, "{$}"), "x")
		code := call(method, path)
		if held := code == http.StatusTooManyRequests; held != (endpointPolicies[p.Pattern] == limited) {
			t.Errorf("%s: status = %d, which contradicts the policy %q",
				p.Pattern, code, endpointPolicies[p.Pattern])
		}
		if endpointPolicies[p.Pattern] == "" {
			t.Errorf("%s has no policy: add it to endpointPolicies", p.Pattern)
		}
		delete(unseen, p.Pattern)
	}
	if len(unseen) > 0 {
		t.Errorf("endpointPolicies lists endpoints that do not exist: %v", unseen)
	}
}

func TestAdminUsersAreLimitedByIdentity(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var c httpapi.Limits
		c.Init(httpapi.NewTraffic(0, slog.New(slog.DiscardHandler)), 32, slog.New(slog.DiscardHandler))
		h := admin.FakeHandler(t, admin.Config{
			Public: c.Throttle, Status: func() admin.Status { return admin.Status{} },
			Locks: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = io.WriteString(w, "answered")
			}),
			Access: &admin.Access{Users: func() []admin.User {
				return []admin.User{{Name: "ann", Role: admin.Reads, Token: "token of ann"},
					{Name: "bob", Role: admin.Reads, Subject: "CN=bob,O=Example"}}
			}},
		})
		name, err := asn1.Marshal(pkix.Name{CommonName: "bob",
			Organization: []string{"Example"}}.ToRDNSequence())
		if err != nil {
			t.Fatal(err)
		}
		get := func(user string) {
			r, w := httptest.NewRequest(http.MethodGet, "/v1/locks", nil), httptest.NewRecorder()
			r.RemoteAddr, r.TLS = "10.0.0.7:4000", new(tls.ConnectionState)
			if user == "ann" {
				r.Header.Set("Authorization", "Bearer token of ann")
			} else {
				r.TLS.VerifiedChains = [][]*x509.Certificate{{{RawSubject: name}}}
			}
			if h.ServeHTTP(w, r); w.Code != http.StatusOK {
				t.Errorf("GET as %s = %d %s, want 200", user, w.Code, w.Body)
			}
		}
		for _, x := range []struct{ identity, held string }{{"user:ann", "ann"},
			{"user:bob", "bob"}, {"x509:CN=bob,O=Example", "bob"}} {
			if err := c.Gate.Set([]traffic.Limit{{Identity: x.identity, Rate: 5}}); err != nil {
				t.Fatal(err)
			}
			for _, user := range []string{"ann", "bob"} {
				begun := time.Now()
				for range 11 {
					get(user)
				}
				if took := time.Since(begun).Round(time.Second); took > 0 != (user == x.held) {
					t.Errorf("limit for %s: %s waited %v, want only %s to wait",
						x.identity, user, took, x.held)
				}
			}
		}
		for _, row := range c.Requests.Recorder.Report(time.Minute, 10).Identities {
			if row.Name != "user:ann" && row.Name != "user:bob" || row.Requests != 33 ||
				row.Held < 10 {
				t.Errorf("traffic row = %+v, want ann or bob with 33 requests, at least 10 throttled",
					row)
			}
		}
	})
}
