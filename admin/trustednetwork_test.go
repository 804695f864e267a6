package admin

import (
	"net/http"
	"strings"
	"testing"
)

func TestRemoteClientsMayUseLocalTokenOnlyOnTrustedNetwork(t *testing.T) {
	users := func() []User { return []User{{Name: "alice", Role: Changes, Token: "other"}} }
	for desc, x := range map[string]struct {
		access Access
		token  string
		want   int
	}{
		"trusted":     {Access{LocalToken: "local", TrustedNetwork: true}, "local", 200},
		"wrong token": {Access{LocalToken: "local", TrustedNetwork: true}, "wrong", 403},
		"no token":    {Access{TrustedNetwork: true}, "", 403},
		"untrusted":   {Access{LocalToken: "local"}, "local", 403},
		"with users":  {Access{LocalToken: "local", TrustedNetwork: true, Users: users}, "local", 403},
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
		LocalToken: "local", LocalTokenFile: "lost.token",
		StoreLocalToken: func(*http.Request) string { return "stored.token" },
		Users:           func() []User { return []User{{}} },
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
