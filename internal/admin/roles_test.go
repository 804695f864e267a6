package admin

import (
	"net/http"
	"slices"
	"strings"
	"testing"
)

// endpointsByRoles lists requests under the callers that may send them. It covers every privilege
// in the table, so that a new privilege or role needs a decision here. Two callers have no
// credential: "local" connects over loopback with default settings, and "stranger" connects from
// another host while Access.Strangers is Reads.
var endpointsByRoles = map[string][]string{
	"local stranger unknown read register app write backup change": {
		"GET /page/style.css", "GET /healthz", "GET /readyz", "GET /metrics",
		"OPTIONS /healthz", "OPTIONS /readyz",
	},
	"local stranger read register app write backup change": {
		"GET /", "GET /v1/disk", "GET /v1/status", "GET /v1/routes", "GET /v1/upgrade",
		"GET /v1/members", "GET /commands", "GET /commands/", "GET /commands/mntr",
		"GET /commands/ruok", "GET /commands/srvr", "GET /commands/none", "GET /v1/locks",
		"GET /v1/shards", "GET /v1/services", "GET /v1/services/api", "GET /v1/http_sd",
		"GET /v1/openapi.yaml", "GET /v1/locks/openapi.yaml",
	},
	"stranger read register app write backup change": {"GET /v1/access"},
	"read backup change": {
		"GET /v1/security", "GET /v1/outcome", "GET /v1/restore", "GET /v1/traffic",
		"GET /v1/traffic/requests", "GET /v1/limits", "GET /v1/limits/trial", "GET /v1/sessions",
		"GET /commands/dump", "GET /commands/cons", "GET /commands/stat", "GET /commands/wchc",
		"GET /commands/wchp", "GET /commands/restore",
	},
	"local register app write change": {"PUT /v1/services/api/a", "DELETE /v1/services/api/a"},
	"local app write backup change": {
		"GET /v1/tree", "GET /v1/tree/find", "GET /v1/tree/value", "GET /v1/config/value",
		"HEAD /v1/config/value", "GET /v1/config/values", "GET /v1/config/releases/sale/diff",
		"GET /v1/locks/holder",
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
		"POST /commands/restore", "GET /commands/stat_reset",
	},
	"local write change": {
		"DELETE /v1/tree", "PUT /v1/config/value", "PUT /v1/config/rollback",
		"POST /v1/locks/holder", "PUT /v1/locks/holder", "DELETE /v1/locks/holder",
	},
	"local change": {
		"PUT /v1/config/releases/sale/pause", "PUT /v1/config/releases/sale/resume",
		"PUT /v1/config/releases/sale/rollback",
		"PUT /v1/services/api/a/drain", "DELETE /v1/services/api/a/drain",
		"PUT /v1/services/api/-/policy", "DELETE /v1/services/api",
	},
}

func TestEveryEndpointAdmitsExactlyItsRoles(t *testing.T) {
	users := []User{{Name: "unknown", Role: Writer + 1, Token: "unknown"}}
	for _, role := range []Role{Reads, Registers, App, Writer, BacksUp, Changes} {
		users = append(users, User{Name: role.String(), Role: role, Token: role.String()})
	}
	h, _ := guardedHandler(t, &Access{Users: func() []User { return users }})
	byDefault, _ := guardedHandler(t, &Access{Strangers: Reads})
	withToken, _ := guardedHandler(t,
		&Access{Strangers: Reads, LocalToken: fixedToken("local")})
	untested := make(map[privilege]string)
	for _, e := range new(handler).rows() {
		untested[e.access] = e.pattern
	}
	rowOf := rowFinder(t)

	for roles, endpoints := range endpointsByRoles {
		for _, endpoint := range endpoints {
			method, path, _ := strings.Cut(endpoint, " ")
			delete(untested, rowOf(endpoint).access)
			check := func(name string, h http.Handler, r testRequest) {
				r.method, r.path, r.to, r.host = method, path, r.from, "localhost"
				code, text := r.status(t, h)
				admitted := code != http.StatusForbidden && code != http.StatusUnauthorized
				if want := slices.Contains(strings.Fields(roles), name); admitted != want {
					t.Errorf("%s as %s = %d %.100s, want admitted = %v", endpoint, name, code, text, want)
				}
			}
			for _, u := range users {
				check(u.Name, h, testRequest{from: loopbackIP, header: bearer(u.Token)})
			}
			for _, h := range []http.Handler{byDefault, withToken} {
				check("local", h, testRequest{from: loopbackIP})
				check("stranger", h, testRequest{from: remoteIP})
				check("unknown", h, testRequest{from: loopbackIP, header: bearer("stale")})
			}
			check("change", withToken, testRequest{from: loopbackIP, header: bearer("local")})
		}
	}
	for _, pattern := range untested {
		t.Errorf("the privilege of %s is missing from endpointsByRoles", pattern)
	}
}

func bearer(token string) map[string]string {
	return map[string]string{"Authorization": "Bearer " + token}
}

func TestAccessOfLoopbackCallerWithoutCredential(t *testing.T) {
	users := func() []User { return []User{{Name: "alice", Role: Changes, Token: "other"}} }
	for name, x := range map[string]struct {
		access                 Access
		host                   string
		wantStatus, wantBackup int
	}{
		"default":          {Access{}, "localhost", 200, 401},
		"rebound name":     {Access{}, "page.example", 403, 401},
		"token":            {Access{LocalToken: fixedToken("t")}, "localhost", 200, 401},
		"none":             {Access{Loopback: "none"}, "localhost", 401, 401},
		"unknown value":    {Access{Loopback: "true"}, "localhost", 401, 401},
		"trusted":          {Access{Loopback: "all"}, "localhost", 200, 200},
		"trusted, users":   {Access{Loopback: "all", Users: users}, "localhost", 401, 401},
		"users":            {Access{LocalToken: fixedToken("t"), Users: users}, "localhost", 401, 401},
		"remote role only": {Access{Strangers: Changes, Loopback: "none"}, "localhost", 401, 401},
	} {
		h, _ := guardedHandler(t, &x.access)
		for path, want := range map[string]int{"/v1/status": x.wantStatus, "/v1/backup": x.wantBackup} {
			r := testRequest{method: "GET", path: path, from: loopbackIP, to: loopbackIP, host: x.host}
			if code, text := r.status(t, h); code != want {
				t.Errorf("%s: GET %s = %d %.100s, want %d", name, path, code, text, want)
			}
		}
	}
}

func TestZeroPrivilegeAdmitsNobody(t *testing.T) {
	if (privilege{}).admits(caller{role: Changes, signedIn: true}) {
		t.Error("the zero privilege admits the role change, want nobody")
	}
}
