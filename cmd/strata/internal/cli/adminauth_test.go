package cli

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/internal/auth/localtoken"
)

func TestLocalTokenIsSentOnlyToItsListenerAndRepeatsNoChange(t *testing.T) {
	for name, x := range map[string]struct {
		request   string // METHOD PATH [BODY]; only /open works without a token
		foreign   bool   // the token belongs to another listener
		want      []string
		wantError string
	}{
		"read":           {"GET /open", false, []string{"GET /open false", "GET /open true"}, ""},
		"change":         {"POST /open", false, []string{"POST /open false"}, ""},
		"refused change": {"POST /closed", false, []string{"POST /closed false", "POST /closed true"}, ""},
		"body":           {"POST /closed x", false, []string{"GET /v1/access false", "POST /closed truex"}, ""},
		"forwarded read": {"GET /open", true, []string{"GET /open false"}, ""},
		"forwarded body": {
			"POST /closed x", true, []string{"GET /v1/access false"}, "belongs to another listener",
		},
		"forwarded, refused": {
			"GET /closed", true, []string{"GET /closed false"}, "belongs to another listener",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var token *localtoken.Token
			var got []string
			s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				signedIn := r.Header.Get("Authorization") == "Bearer "+token.Value
				got = append(got, fmt.Sprintf("%s %s %v%s", r.Method, r.URL.Path, signedIn, body))
				w.Header().Set(localtoken.Header, token.File)
				if !signedIn && r.URL.Path != "/open" {
					w.WriteHeader(http.StatusUnauthorized)
				}
			}))
			defer s.Close()
			addr := netip.MustParseAddrPort(s.Listener.Addr().String())
			if x.foreign {
				addr = netip.AddrPortFrom(addr.Addr(), addr.Port()^1)
			}
			token, err := localtoken.New(t.TempDir(), addr)
			if err == nil {
				err = token.Write()
			}
			if err != nil {
				t.Fatal(err)
			}
			s.Start()

			var c AdminClient
			c.Register(pflag.NewFlagSet("", pflag.ContinueOnError))
			if err := c.Flags.Set("admin", s.URL); err != nil {
				t.Fatal(err)
			}
			words := strings.Fields(x.request)
			var body io.Reader
			if len(words) > 2 {
				body = strings.NewReader(words[2])
			}
			response, err := c.Do(t.Context(), words[0], words[1], nil, nil, body)
			if err == nil {
				response.Close()
			}
			if (err != nil) != (x.wantError != "") || !strings.Contains(fmt.Sprint(err), x.wantError) {
				t.Errorf("Do = %v, want the error %q", err, x.wantError)
			}
			s.Close() // waits for the handlers
			if !slices.Equal(got, x.want) {
				t.Errorf("requests = %q, want %q", got, x.want)
			}
		})
	}
}

// writeLocalToken stores a token for the listener at addr.
func writeLocalToken(t *testing.T, addr string) *localtoken.Token {
	t.Helper()
	token, err := localtoken.New(t.TempDir(), netip.MustParseAddrPort(addr))
	if err == nil {
		err = token.Write()
	}
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func clientOf(t *testing.T, admin string) *AdminClient {
	t.Helper()
	c := new(AdminClient)
	c.Register(pflag.NewFlagSet("", pflag.ContinueOnError))
	c.envProxy = http.ProxyURL(nil)
	if err := c.Flags.Set("admin", admin); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestLocalTokenIsSentIfURLHasNoLoopbackAddress(t *testing.T) {
	s := httptest.NewUnstartedServer(nil)
	defer s.Close()
	token := writeLocalToken(t, s.Listener.Addr().String())
	s.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token.Value {
			w.Header().Set(localtoken.Header, token.File)
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	s.Start()

	// A connection to the wildcard address reaches this test's listener over loopback.
	wildcard := strings.Replace(s.URL, "127.0.0.1", "0.0.0.0", 1)
	body, err := clientOf(t, wildcard).Do(t.Context(), http.MethodGet, "/v1/backup", nil, nil, nil)
	if err != nil {
		t.Fatalf("GET %s/v1/backup = %v, want success with the local token", wildcard, err)
	}
	body.Close()
}

func TestTokenFileThatAnotherHostNamesIsNotRead(t *testing.T) {
	response := &http.Response{StatusCode: http.StatusUnauthorized, Header: http.Header{}}
	response.Header.Set(localtoken.Header, writeLocalToken(t, "127.0.0.1:8080").File)
	r := httptest.NewRequest(http.MethodGet, "/v1/backup", nil)
	for ip, want := range map[string]bool{"127.0.0.1": true, "203.0.113.77": false} {
		token, err := localTokenFor(r, response, &net.TCPAddr{IP: net.ParseIP(ip), Port: 8080})
		if err != nil || (token != nil) != want {
			t.Errorf("localTokenFor(peer %s) = %v, %v; want a token: %v", ip, token, err, want)
		}
	}
}

// networkToken returns the token of a server with --insecure-members that listens at addr.
func networkToken(t *testing.T, addr string) string {
	t.Helper()
	token, err := localtoken.New(t.TempDir(), netip.MustParseAddrPort(addr))
	if err != nil {
		t.Fatal(err)
	}
	token.AllowNetwork()
	return token.Value
}

func TestOnlyNetworkTokenIsSentUnencryptedAndOnlyDirectlyToExplicitHTTPURL(t *testing.T) {
	const host = "203.0.113.77:8080"
	network := networkToken(t, host)
	for _, x := range []struct {
		admin, token, wantError string
		proxy                   *url.URL
	}{
		{"http://" + host, network, "", nil},
		{host, network, "use --admin http://" + host, nil},
		{"http://" + host, network, "NO_PROXY", &url.URL{Scheme: "http", Host: "127.0.0.1:3128"}},
		{"http://" + host, writeLocalToken(t, host).Value, "use --admin https://" + host, nil},
		{"http://" + host, writeLocalToken(t, "[::]:8080").Value, "use --admin https://" + host, nil},
		{"http://" + host, "a-token-of-alice", "use --admin https://" + host, nil},
	} {
		t.Setenv("STRATA_ADMIN_TOKEN", x.token)
		c := clientOf(t, x.admin)
		c.envProxy = http.ProxyURL(x.proxy)
		r, err := c.request(t.Context(), http.MethodGet, "/", nil, nil, nil) // is not sent
		if (err != nil) != (x.wantError != "") || !strings.Contains(fmt.Sprint(err), x.wantError) {
			t.Errorf("request to %s with %s = %v, want the error %q", x.admin, x.token, err, x.wantError)
		}
		if err == nil && r.Header.Get("Authorization") != "Bearer "+x.token {
			t.Errorf("request to %s has the headers %v, want the token", x.admin, r.Header)
		}
	}
}

func TestNetworkTokenIsNotSentToAddressThatContradictsIt(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer s.Close()
	addr := s.Listener.Addr().String()
	// This URL has no loopback address, but reaches the test's listener.
	wildcard := strings.Replace(s.URL, "127.0.0.1", "0.0.0.0", 1)
	for issuer, wantSent := range map[string]bool{
		addr:          true,
		"[::]:1":      true,
		"127.0.0.1:1": false,

		strings.Replace(addr, "127.0.0.1", "203.0.113.77", 1): false,
	} {
		t.Setenv("STRATA_ADMIN_TOKEN", networkToken(t, issuer))
		body, err := clientOf(t, wildcard).Do(t.Context(), http.MethodGet, "/v1/backup", nil, nil, nil)
		if err == nil {
			body.Close()
		}
		refused := strings.Contains(fmt.Sprint(err), "belongs to the listener at "+issuer)
		if (err == nil) != wantSent || refused == wantSent {
			t.Errorf("GET %s with the token of %s = %v, want it sent: %v", wildcard, issuer, err, wantSent)
		}
	}
}
