package admin

import (
	"net/http"
	"strings"
	"testing"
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
