package admin

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/admin/httpapi"
)

func TestAnonymousDiscoveryRoleGrantsOnlyDiscoveryEndpoints(t *testing.T) {
	required := map[string]Role{
		"GET /v1/services": Reads, "GET /v1/services/api": Reads, "GET /v1/http_sd": Reads,
		"GET /v1/openapi.yaml": Reads, "PUT /v1/services/api/one": Registers,
		"DELETE /v1/services/api/one": Registers, "PUT /v1/services/eu%2Fapi/one": Registers,
	}
	for _, request := range []string{
		"PUT /v1/services/api/one/drain", "DELETE /v1/services/api/one/drain",
		"DELETE /v1/services/api", "DELETE /v1/services/api/", "POST /v1/services/api/one",
		"GET /v1/status", "GET /v1/members", "GET /v1/backup", "GET /v1/debug", "GET /v1/tree",
		"GET /v1/config/log", "GET /v1/locks", "GET /commands/dump", "PUT /v1/limits",
		"POST /v1/leave",
	} {
		required[request] = Changes
	}
	for _, users := range [][]User{nil, {{Name: "alice", Role: Changes, Token: "secret"}}} {
		for _, role := range []Role{0, Reads, Registers} {
			access := &Access{Discovery: role, Users: func() []User { return users }}
			h, _ := guardedHandler(t, access)
			for request, need := range required {
				method, path, _ := strings.Cut(request, " ")
				r := testRequest{method: method, path: path, from: remoteIP, to: "10.0.0.1",
					host: "strata"}
				code, text := r.status(t, h)
				allowed := role.satisfies(need)
				if allowed && code/100 != 2 || !allowed && code != http.StatusForbidden {
					t.Errorf("role %v, %d users: %s = %d %s, want allowed: %v",
						role, len(users), request, code, text, allowed)
				}
				r.header = map[string]string{"Authorization": "Bearer wrong"}
				if code, _ := r.status(t, h); code != http.StatusForbidden {
					t.Errorf("role %v: %s with a wrong token = %d, want 403", role, request, code)
				}
			}
		}
	}
}

func TestOpenDiscoveryKeepsUsersAndRefusesReboundHosts(t *testing.T) {
	users := func() []User { return []User{{Name: "web", Role: Registers, Subject: "CN=web,C=DE"}} }
	h := FakeHandlerWith(t, Config{Access: &Access{Discovery: Reads, Users: users}},
		func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, httpapi.CallerOf(r).Name) })
	for name, c := range map[string]struct {
		host, subject string
		status        int
		text          string
	}{
		"no credential": {"localhost", "", http.StatusOK, "anonymous"},
		"certificate":   {"localhost", "web", http.StatusOK, "web"},
		"rebound name":  {"page.example", "", http.StatusUnauthorized, "authentication required"},
	} {
		r := testRequest{
			method: "GET", path: "/v1/services", from: loopbackIP, to: loopbackIP, host: c.host, subject: c.subject,
		}
		if status, text := r.status(t, h); status != c.status || !strings.HasPrefix(text, c.text) {
			t.Errorf("%s: response = %d %s, want %d %s", name, status, text, c.status, c.text)
		}
	}
}
