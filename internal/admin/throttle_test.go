package admin_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// Operators need access during an overload, and a delay would cost a client its lock or its
// registration. Rate limits therefore apply only to the other requests of applications.
func TestEveryEndpointFollowsItsRateLimitPolicy(t *testing.T) {
	application := regexp.MustCompile(`^/v1/(tree|locks|shards|config|services|http_sd|openapi)`)
	lease := regexp.MustCompile(`^(PUT|DELETE) /v1/(locks/holder|services/)`)
	limits := admin.NewLimits(0)
	h := admin.FakeHandler(t, admin.Config{Limits: limits})
	if err := limits.Gate.Set([]traffic.Limit{{Client: "192.0.2.1", Rate: 0.001}}); err != nil {
		t.Fatal(err)
	}
	h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/v1/tree", nil)) // uses up the burst

	for _, e := range admin.Endpoints() {
		endpoint, w := e.Method+" "+e.Path, httptest.NewRecorder()
		h.ServeHTTP(w, e.ExampleRequest())
		if want := application.MatchString(e.Path); e.Application != want {
			t.Errorf("%s: Application = %v, want %v", endpoint, e.Application, want)
		}
		want := e.Application && !lease.MatchString(endpoint)
		if (w.Code == http.StatusTooManyRequests) != want {
			t.Errorf("%s = %d %s, want throttled = %v", endpoint, w.Code, w.Body, want)
		}
	}
}

func TestAdminUsersAreLimitedByIdentity(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := admin.NewLimits(32)
		h := admin.FakeHandler(t, admin.Config{
			Limits: c,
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
