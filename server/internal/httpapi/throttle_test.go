package httpapi

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/traffic/gate"
)

// TestLimitsOverHTTP: who asks too much waits, and is refused where that would take long. Others,
// and instances that are renewed, are not held back.
func TestLimitsOverHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Limits
		c.Init(NewTraffic(0, slog.New(slog.DiscardHandler)), 32, slog.New(slog.DiscardHandler))
		set := func(all ...gate.Limit) {
			t.Helper()
			if err := c.Gate.Set(all); err != nil {
				t.Fatal(err)
			}
		}
		h := c.Throttle(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, "answered")
		}))
		send := func(method, target, tag string) *httptest.ResponseRecorder {
			r, w := httptest.NewRequest(method, target, nil), httptest.NewRecorder()
			r.RemoteAddr = "10.0.0.7:4000"
			r.Header.Set(tagHeader, tag)
			h.ServeHTTP(w, r)
			return w
		}
		// many returns how many of the requests in ten seconds were answered, and refused.
		many := func(method, target, tag string) (answered, refused int) {
			for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
				switch w := send(method, target, tag); {
				case w.Code == http.StatusOK && w.Body.String() == "answered":
					answered++
				case w.Code == http.StatusTooManyRequests && w.Header().Get("Retry-After") != "" &&
					strings.Contains(w.Body.String(), "rate limit for"):
					refused++
				default:
					t.Fatalf("%s %s: %d %v %s", method, target, w.Code, w.Header(), w.Body)
				}
				time.Sleep(10 * time.Millisecond)
			}
			return answered, refused
		}

		set(gate.Limit{Tag: "noisy", Path: "/config", Rate: 5})
		const value = "/v1/config/value?path=/config/app"
		if n, no := many("GET", value, "noisy"); n < 48 || n > 52 || no > 0 {
			t.Errorf("five a second: %d were answered and %d refused", n, no)
		}
		if n, no := many("GET", value, "quiet"); n != 1000 || no > 0 {
			t.Errorf("another caller: %d were answered and %d refused", n, no)
		}
		if n, _ := many("GET", "/v1/tree?path=/other", "noisy"); n != 1000 {
			t.Errorf("another path: %d were answered", n)
		}

		set(gate.Limit{Client: "10.0.0.7", Rate: 0.01})
		for _, target := range []string{value, "/v1/services/api", "/v1/http_sd",
			"/v1/tree/find?below=/"} {
			if n, no := many("GET", target, ""); n > 1 || no < 9 || no > 10 {
				t.Errorf("%s, one in 100 seconds: %d were answered and %d refused", target, n, no)
			}
		}
		if after := send("GET", value, "").Header().Get("Retry-After"); len(after) != 2 {
			t.Errorf("come again after %q seconds", after)
		}
		if n, no := many("PUT", "/v1/services/api/1", ""); n != 1000 || no > 0 {
			t.Errorf("renewals: %d were answered and %d refused", n, no)
		}
		set(gate.Limit{Path: "/services/api", Rate: 0.01})
		if n, _ := many("GET", "/v1/services/api", ""); n != 1 {
			t.Errorf("the service: %d were answered", n)
		}
		set()
		if w := send("GET", value, ""); w.Code != http.StatusOK {
			t.Errorf("without a limit: %d %s", w.Code, w.Body)
		}
		if len(c.held) > 0 {
			t.Errorf("%d requests still wait", len(c.held))
		}
	})
}

// TestLimitedUsers: users of the listener are held back by the names that tables of traffic show.
func TestLimitedUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Limits
		c.Init(NewTraffic(0, slog.New(slog.DiscardHandler)), 32, slog.New(slog.DiscardHandler))
		h, err := admin.Handler(admin.Config{
			Public: c.Throttle, Status: func() admin.Status { return admin.Status{} },
			Locks: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = io.WriteString(w, "answered")
			}),
			Access: &admin.Access{Users: func() []admin.User {
				return []admin.User{{Name: "ann", Role: admin.Reads, Token: "token of ann"},
					{Name: "bob", Role: admin.Reads, Subject: "CN=bob,O=Example"}}
			}},
		})
		if err != nil {
			t.Fatal(err)
		}
		name, err := asn1.Marshal(pkix.Name{CommonName: "bob",
			Organization: []string{"Example"}}.ToRDNSequence())
		if err != nil {
			t.Fatal(err)
		}
		ask := func(user string) {
			r, w := httptest.NewRequest(http.MethodGet, "/v1/locks", nil), httptest.NewRecorder()
			r.RemoteAddr, r.TLS = "10.0.0.7:4000", new(tls.ConnectionState)
			if user == "ann" {
				r.Header.Set("Authorization", "Bearer token of ann")
			} else {
				r.TLS.VerifiedChains = [][]*x509.Certificate{{{RawSubject: name}}}
			}
			if h.ServeHTTP(w, r); w.Code != http.StatusOK {
				t.Errorf("%s: %d %s", user, w.Code, w.Body)
			}
		}
		for _, x := range []struct{ identity, held string }{{"user:ann", "ann"},
			{"user:bob", "bob"}, {"x509:CN=bob,O=Example", "bob"}} {
			if err := c.Gate.Set([]gate.Limit{{Identity: x.identity, Rate: 5}}); err != nil {
				t.Fatal(err)
			}
			for _, user := range []string{"ann", "bob"} {
				begun := time.Now()
				for range 11 {
					ask(user)
				}
				if took := time.Since(begun).Round(time.Second); took > 0 != (user == x.held) {
					t.Errorf("a limit for %s: %s has waited for %v", x.identity, user, took)
				}
			}
		}
		for _, row := range c.Requests.Recorder.Report(time.Minute, 10).Identities {
			if row.Name != "user:ann" && row.Name != "user:bob" || row.Requests != 33 ||
				row.Held < 10 {
				t.Errorf("%+v", row)
			}
		}
	})
}
