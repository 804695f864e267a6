package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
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
