package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/zkcompat"
)

// TestNoRouteRevealsWhatACLsHide requests every HTTP route, AdminServer command and four-letter word
// as each kind of caller, from a cluster with marked names and values. It takes the requests from the
// product's own tables, so it covers a new route without a change.
func TestNoRouteRevealsWhatACLsHide(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		admin        AdminConfig
		users, agent bool
	}{
		"member":            {},
		"member with users": {users: true},
		"member on a trusted network": {
			admin: AdminConfig{RemoteReads: true, OpenDiscovery: "register"},
		},
		"agent":            {agent: true},
		"agent with users": {agent: true, users: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			member := openNode(t, memberConfig(t))
			m, stop := markCluster(t, member)
			defer stop()
			var node Node = member
			if c.agent {
				a, err := agent.Open(t.Context(),
					agent.Config{Members: []string{member.Addr().String()}, Dir: t.TempDir()})
				mustDo(t, "open an agent", err)
				t.Cleanup(func() { a.Close() })
				node = a
			}
			cfg := Config{
				ZKListen: "127.0.0.1:0", DNSListen: "127.0.0.1:0", FileSync: markedFiles{}, Admin: c.admin,
			}
			if c.users {
				cfg.Admin.UsersFile = writeRoleUsers(t)
			}
			x := exposure{t: t, srv: start(t, node, cfg), marks: m, users: c.users, isAgent: c.agent}
			x.checkWords()
			x.checkRoutes()
		})
	}

	t.Run("fleet", func(t *testing.T) {
		t.Parallel()
		faketime.Test(t, func(t *testing.T) {
			all, stopFleet := startServedFleet(t, simnet.New(1))
			defer stopFleet()
			m, stop := markCluster(t, all[0].Node)
			defer stop()
			for _, x := range []servedInstance{all[0], all[3]} {
				exposure{t: t, srv: x.srv, marks: m, users: true, role: x.Status().Role}.checkRoutes()
			}
		})
	})
}

// tokenPrefix, followed by a role, is the token of the user who is named after that role.
const tokenPrefix = "token-of-16-letters-"

// allRoles returns the names of the roles of admin users.
func allRoles() (names []string) {
	for r := admin.Role(1); r.String() != admin.Role(0).String(); r++ {
		names = append(names, r.String())
	}
	return names
}

// writeRoleUsers returns a file that defines a user for each role.
func writeRoleUsers(t *testing.T) string {
	t.Helper()
	var text strings.Builder
	for _, role := range allRoles() {
		fmt.Fprintf(&text, "%s: {role: %[1]s, token: %s%[1]s}\n", role, tokenPrefix)
	}
	file := filepath.Join(t.TempDir(), "users")
	write(t, file, text.String())
	return file
}

// exposure examines one server of a marked cluster.
type exposure struct {
	t       *testing.T
	srv     *Server
	marks   marks
	users   bool // the server has the users of writeRoleUsers
	isAgent bool
	role    coord.Role // of a fleet's instance
}

// visitor is a caller of the admin API.
type visitor struct {
	name, token string
	remote      bool
}

// probe is a request to the admin API.
type probe struct{ method, target string }

// checkWords connects a client that reads and watches marked paths, and sends every word.
func (x exposure) checkWords() {
	addr := x.srv.Addrs().ZK.String()
	client, _, err := zk.Connect([]string{addr}, 40*time.Second, zk.WithLogInfo(false))
	mustDo(x.t, "connect a ZooKeeper client", err)
	x.t.Cleanup(client.Close)
	for range 30 { // enough for advice
		_, _, _ = client.Get(markedConfig) // denied requests are traffic too
	}
	_, _, _, err = client.ExistsW(markedConfig + "-missing")
	mustDo(x.t, "set a watch", err)

	forbidden := append(slices.Clip(x.marks.names), markedValue, fmt.Sprintf("%x", client.SessionID()))
	for _, word := range zkcompat.WordNames() {
		conn, err := net.Dial("tcp", addr)
		mustDo(x.t, "connect for "+word, err)
		mustDo(x.t, "set a deadline", conn.SetDeadline(time.Now().Add(time.Minute)))
		_, err = io.WriteString(conn, word)
		mustDo(x.t, "send "+word, err)
		text, err := io.ReadAll(conn)
		mustDo(x.t, "read the response to "+word, err)
		conn.Close()
		x.refuseMarks("the word "+word, string(text), forbidden)
	}
}

// checkRoutes sends every probe as every visitor.
func (x exposure) checkRoutes() {
	administrator := visitor{name: "the local token", token: x.srv.adminAuth.local.token.Value}
	// These requests are traffic on marked paths, and make DNS and the metrics follow the service.
	for _, target := range []string{"/v1/tree?path=" + markedConfig, "/v1" + markedService} {
		x.send(administrator, probe{"GET", target})
	}
	if services := x.srv.dns.catalog; services != nil {
		_, _ = services.Service(x.t.Context(), "mark-service") // it is not world-readable
	}
	x.checkControls(administrator)

	// Operators may see names. A backup has all values, which the other requests of that role must
	// not show. The role "change" may see everything.
	names, value := x.marks.names, []string{markedValue}
	forbidden := map[visitor][]string{
		{name: "a remote caller", remote: true}: slices.Concat(names, value),
		{name: "another local user"}:            slices.Concat(names, value),
	}
	for _, role := range allRoles() {
		v := visitor{name: "the role " + role, token: tokenPrefix + role, remote: true}
		switch {
		case !x.users, role == "change":
		case role == "read", role == "backup":
			forbidden[v] = value
		default:
			forbidden[v] = slices.Concat(names, value)
		}
	}
	probes := x.allProbes()
	for v, marks := range forbidden {
		for _, p := range probes {
			if v.token == tokenPrefix+"backup" && isBackup.MatchString(p.target) {
				continue
			}
			// An error may repeat a name that the caller has supplied.
			unknown := slices.DeleteFunc(slices.Clone(marks),
				func(mark string) bool { return strings.Contains(p.target, mark) })
			x.refuseMarks(fmt.Sprintf("%s %s as %s", p.method, p.target, v.name), x.send(v, p), unknown)
		}
	}
}

var isBackup = regexp.MustCompile(`^(/v1/backup|/commands/snap)`)

// checkControls checks that the test can fail: the administrator does receive the marks, and the
// least privileged callers do receive what is public.
func (x exposure) checkControls(administrator visitor) {
	x.await(administrator, "/v1/traffic", "mark-config")
	x.await(administrator, "/v1/limits", "mark-limit", x.marks.session.String())
	x.await(administrator, "/v1/tree?path=/zookeeper/strata/rules", "mark-rule")
	if !x.isAgent { // an agent's users have only its permissions
		x.await(administrator, "/v1/locks", "mark-lock", x.marks.session.String())
		x.await(administrator, "/v1/shards", "mark-group")
	}
	if !x.isAgent && x.role == "" {
		x.await(administrator, "/v1/status", "mark-refusal", "mark-source")
		x.await(administrator, "/v1/services", "mark-service")
		x.await(administrator, "/v1/http_sd", markedInstance)
		x.await(administrator, "/v1/config/releases", "mark-config", "mark-staged")
		x.await(administrator, "/v1/config/value?path="+markedConfig, markedValue)
		x.await(administrator, "/commands/dump", "mark-lock", fmt.Sprint(int64(x.marks.session)))
		x.await(visitor{name: "a scraper", remote: true}, "/metrics",
			`strata_route_refusals_recent{directory="/services",operation="multi"} 1`)
	}

	v := visitor{name: "another local user"}
	if x.users {
		v = visitor{name: "the role app", token: tokenPrefix + "app"}
	}
	x.await(v, "/v1/locks", publicLock)
	x.await(v, "/v1/status", `"routes"`)
	x.await(v, "/metrics", `strata_traffic_path_requests_per_second{path="/config"} 0.`,
		`{limit="path=/config/..."}`, `{limit="session=..."}`)
}

// await repeats a GET request until the response has all the texts.
func (x exposure) await(v visitor, target string, texts ...string) {
	what := fmt.Sprintf("%s GET %s as %s", x.role, target, v.name)
	polltest.UntilNoError(x.t, what, 50*time.Millisecond, time.Minute, func() error {
		response := x.send(v, probe{"GET", target})
		for _, text := range texts {
			if !strings.Contains(response, text) {
				return fmt.Errorf("got %.2000s, want %s", response, text)
			}
		}
		return nil
	})
}

// refuseMarks fails the test for each mark in a response.
func (x exposure) refuseMarks(request, response string, marks []string) {
	for _, mark := range marks {
		if i := strings.Index(response, mark); i >= 0 {
			x.t.Errorf("%s %s reveals %s: %q", x.role, request, mark,
				response[max(0, i-120):min(len(response), i+80)])
		}
	}
}

// allProbes returns requests for every row of the table, with all values of probeValues for each of
// its wildcards and parameters.
func (x exposure) allProbes() (probes []probe) {
	values := x.probeValues()
	for _, e := range admin.Endpoints() {
		methods := []string{e.Method}
		if e.Method == "" {
			methods = []string{"GET", "POST"}
		}
		for _, path := range x.fillWildcards(e.Path, values) {
			targets := []string{path}
			for _, name := range e.Input.Parameters() {
				for _, value := range values[name] {
					targets = append(targets, path+"?"+name+"="+url.QueryEscape(value))
				}
			}
			for _, method := range methods {
				for _, target := range targets {
					probes = append(probes, probe{method, target})
				}
			}
		}
	}
	// A recursive deletion walks the subtree only if it has all of these parameters.
	for _, path := range []string{"/config", "/config/team", "/locks/team", "/services"} {
		probes = append(probes, probe{"DELETE", "/v1/tree?below=true&version=0&path=" + path})
	}
	return probes
}

// probeValues returns the values of wildcards, by the path up to the wildcard, and of the query
// parameters that select data. They are public names, and marked ones that a caller might guess.
func (x exposure) probeValues() map[string][]string {
	paths := []string{
		"/", "/config", "/config/team", "/locks", "/locks/team", "/services", "/zookeeper",
		"/zookeeper/strata", "/zookeeper/strata/limits", "/zookeeper/strata/rules",
		"/zookeeper/strata/services", "/zookeeper/strata/stages", "/zookeeper/strata/releases/applied",
		markedConfig, markedLock, markedGroup, markedService,
	}
	return map[string][]string{
		"path": paths, "below": paths, "like": {"mark", "/locks/team/"}, "service": {"mark-service"},
		"counts": {"true"}, "health": {"true"}, "rows": {"100"},

		"/commands/": {"unknown"}, "/debug/pprof/": {"goroutine", "cmdline"}, "/page/": {"index.html"},
		"/v1/members/": {"absent"}, "/v1/sessions/": {"0x1"}, "/v1/config/releases/": {"applied", "staged"},
		"/v1/services/": {"mark-service"}, "/v1/services/mark-service/": {"one"},
	}
}

// fillWildcards returns the paths that result from replacing the wildcards of a pattern.
func (x exposure) fillWildcards(pattern string, values map[string][]string) (paths []string) {
	before, rest, found := strings.Cut(pattern, "{")
	if !found {
		return []string{pattern}
	}
	_, after, _ := strings.Cut(rest, "}")
	if len(values[before]) == 0 {
		x.t.Fatalf("probeValues has no value for the wildcard in %s", pattern)
	}
	for _, value := range values[before] {
		paths = append(paths, x.fillWildcards(before+value+after, values)...)
	}
	return paths
}

// streams returns the paths of the endpoints whose responses never end.
var streams = sync.OnceValue(func() map[string]bool {
	paths := make(map[string]bool)
	for _, e := range admin.Endpoints() {
		paths[e.Path] = paths[e.Path] || e.Stream
	}
	return paths
})

// send returns the headers and the body of the response to p.
func (x exposure) send(v visitor, p probe) string {
	timeout := time.Minute
	if path, _, _ := strings.Cut(p.target, "?"); streams()[path] || strings.HasSuffix(path, "/trial") {
		timeout = 5 * time.Millisecond // these observe future requests, of which there are none
	}
	ctx, cancel := context.WithTimeout(x.t.Context(), timeout)
	defer cancel()
	listener, client := net.IPv4(127, 0, 0, 1), "127.0.0.1:4000"
	if v.remote {
		listener, client = net.IPv4(192, 0, 2, 1), "192.0.2.2:4000"
	}
	ctx = context.WithValue(ctx, http.LocalAddrContextKey, &net.TCPAddr{IP: listener, Port: 8080})

	r := httptest.NewRequestWithContext(ctx, p.method, "http://localhost"+p.target, nil)
	r.RemoteAddr, r.TLS = client, new(tls.ConnectionState)
	r.Header.Set("Strata-Confirm", "delete")
	if v.token != "" {
		r.Header.Set("Authorization", "Bearer "+v.token)
	}
	w := httptest.NewRecorder()
	x.srv.AdminHandler().ServeHTTP(w, r)
	return fmt.Sprintf("%d %v\n%s", w.Code, w.Header(), w.Body)
}
