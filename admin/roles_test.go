package admin

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

// endpointsByRoles lists every endpoint under the roles that may use it, so that a new route or
// role needs a decision here.
var endpointsByRoles = map[string][]string{
	"unknown read register app backup change": {
		"GET /page/style.css", "GET /healthz", "GET /readyz", "GET /metrics",
		"OPTIONS /healthz", "OPTIONS /readyz",
	},
	"read register app backup change": {
		"GET /", "GET /v1/access", "GET /v1/security", "GET /v1/disk", "GET /v1/status",
		"GET /v1/outcome", "GET /v1/restore", "GET /v1/routes", "GET /v1/upgrade", "GET /v1/members",
		"GET /v1/traffic", "GET /v1/traffic/requests", "GET /v1/limits", "GET /v1/limits/trial",
		"GET /v1/sessions", "GET /commands", "GET /commands/", "GET /commands/dump", "GET /v1/locks",
		"GET /v1/shards", "GET /v1/services", "GET /v1/services/api", "GET /v1/http_sd",
		"GET /v1/openapi.yaml",
	},
	"register app change": {"PUT /v1/services/api/a", "DELETE /v1/services/api/a"},
	"app backup change": {
		"GET /v1/tree", "GET /v1/tree/find", "GET /v1/tree/value", "GET /v1/config/value",
		"HEAD /v1/config/value", "GET /v1/config/values", "GET /v1/config/releases/sale/diff",
	},
	"backup change": {
		"POST /page/diff", "GET /v1/debug", "GET /debug/pprof/", "GET /debug/pprof/none",
		"GET /v1/backup", "POST /v1/backup/stored", "GET /v1/verify", "GET /commands/snapshot",
		"GET /commands/snap",
	},
	"change": {
		"POST /v1/outcome", "POST /v1/restore", "POST /v1/restore/subtree", "POST /v1/routes",
		"DELETE /v1/sessions/1", "POST /v1/members/two", "POST /v1/prepare-stop", "POST /v1/leave",
		"POST /v1/upgrade", "POST /v1/finalize", "PUT /v1/limits", "DELETE /v1/limits",
		"POST /commands/restore", "GET /commands/stat_reset", "DELETE /v1/tree",
		"PUT /v1/config/value", "PUT /v1/config/rollback", "PUT /v1/config/releases/sale/pause",
		"PUT /v1/services/api/a/drain", "DELETE /v1/services/api/a/drain",
		"PUT /v1/services/api/-/policy", "DELETE /v1/services/api",
	},
}

func TestEveryEndpointAdmitsExactlyItsRoles(t *testing.T) {
	users := []User{{Name: "unknown", Role: App + 1, Token: "unknown"}}
	for _, role := range []Role{Reads, Registers, App, BacksUp, Changes} {
		users = append(users, User{Name: role.String(), Role: role, Token: role.String()})
	}
	h, _ := guardedHandler(t, &Access{Users: func() []User { return users }})
	routes, untested := http.NewServeMux(), make(map[string]bool)
	for _, p := range (handler{}).paths(http.NotFoundHandler()) {
		routes.Handle(p.Pattern, http.NotFoundHandler())
		untested[p.Pattern] = p.need != nil
	}

	for roles, endpoints := range endpointsByRoles {
		for _, endpoint := range endpoints {
			method, path, _ := strings.Cut(endpoint, " ")
			_, pattern := routes.Handler(httptest.NewRequest(method, path, nil))
			delete(untested, pattern)
			for _, u := range users {
				code, text := testRequest{method: method, path: path, from: loopbackIP, to: loopbackIP,
					header: map[string]string{"Authorization": "Bearer " + u.Token}}.status(t, h)
				admitted := code != http.StatusForbidden && code != http.StatusUnauthorized
				if want := slices.Contains(strings.Fields(roles), u.Name); admitted != want {
					t.Errorf("%s as %s = %d %.100s, want admitted = %v", endpoint, u.Name, code, text, want)
				}
			}
		}
	}
	for pattern, guarded := range untested {
		if guarded {
			t.Errorf("route %s is missing from endpointsByRoles", pattern)
		}
	}
}
