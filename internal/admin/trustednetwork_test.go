package admin

import (
	"net/http"
	"strings"
	"testing"
)

// fixedToken is a LocalToken whose file was lost, and is stored again on demand.
type fixedToken string

func (f fixedToken) Matches(token string) bool         { return token == string(f) }
func (fixedToken) File() string                        { return "lost.token" }
func (fixedToken) Store(*http.Request) (string, error) { return "stored.token", nil }

func TestRemoteClientsMayUseLocalTokenOnlyOnTrustedNetwork(t *testing.T) {
	users := func() []User { return []User{{Name: "alice", Role: Changes, Token: "other"}} }
	for desc, x := range map[string]struct {
		access Access
		token  string
		want   int
	}{
		"trusted":     {Access{LocalToken: fixedToken("local"), TrustedNetwork: true}, "local", 200},
		"wrong token": {Access{LocalToken: fixedToken("local"), TrustedNetwork: true}, "wrong", 403},
		"no token":    {Access{TrustedNetwork: true}, "", 403},
		"untrusted":   {Access{LocalToken: fixedToken("local")}, "local", 403},
		"with users":  {Access{LocalToken: fixedToken("local"), TrustedNetwork: true, Users: users}, "local", 403},
	} {
		h, _ := guardedHandler(t, &x.access)
		code, text := testRequest{method: "GET", path: "/v1/backup", from: remoteIP, to: "10.0.0.1",
			host: "localhost", header: map[string]string{"Authorization": "Bearer " + x.token},
		}.status(t, h)
		if code != x.want {
			t.Errorf("%s: GET /v1/backup = %d %s, want %d", desc, code, text, x.want)
		}
	}
}

func TestOnlyLocalCallersLearnTokenFile(t *testing.T) {
	h, _ := guardedHandler(t, &Access{
		LocalToken: fixedToken("local"),
		Users:      func() []User { return []User{{}} },
	})
	for name, x := range map[string]struct {
		from, host string
		want       bool
	}{
		"local":        {loopbackIP, "localhost", true},
		"rebound name": {loopbackIP, "page.example", false},
		"remote":       {remoteIP, "localhost", false},
	} {
		code, text := testRequest{
			method: "GET", path: "/v1/backup", from: x.from, to: x.from, host: x.host, secure: true,
		}.status(t, h)
		if code != http.StatusUnauthorized || strings.Contains(text, "stored.token") != x.want {
			t.Errorf("%s: GET /v1/backup = %d %s, want 401 that names the file: %v", name, code, text, x.want)
		}
	}
}

func TestTrustedNetworkOffersLocalTokenAtOwnAddress(t *testing.T) {
	const own = "10.0.0.1"
	users := func() []User { return []User{{}} }
	for name, x := range map[string]struct {
		access   Access
		from     string
		wantCode int
		wantText string
	}{
		"own address":  {Access{TrustedNetwork: true}, own, 401, "stored.token"},
		"another host": {Access{TrustedNetwork: true}, remoteIP, 403, "strata token DATA-DIR"},
		"untrusted":    {Access{}, own, 403, "connect over loopback"},
		"with users":   {Access{TrustedNetwork: true, Users: users}, own, 401, "send a bearer token"},
	} {
		x.access.LocalToken = fixedToken("local")
		h, _ := guardedHandler(t, &x.access)
		code, text := testRequest{
			method: "GET", path: "/v1/backup", from: x.from, to: own, host: own, secure: true,
		}.status(t, h)
		if code != x.wantCode || !strings.Contains(text, x.wantText) {
			t.Errorf("%s: GET /v1/backup = %d %s, want %d with %q", name, code, text, x.wantCode, x.wantText)
		}
		if x.wantText != "stored.token" && strings.Contains(text, "stored.token") {
			t.Errorf("%s: GET /v1/backup = %s, want no token file", name, text)
		}
	}
}
