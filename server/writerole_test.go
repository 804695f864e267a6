package server

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

// teamUsers gives each team the role write. The certificate of root is a super user's.
const teamUsers = `
red: {role: write, certificate: "CN=red", token: ` + tokenPrefix + `red}
blue: {role: write, certificate: "CN=blue", token: ` + tokenPrefix + `blue}
root: {role: write, certificate: "CN=root", token: ` + tokenPrefix + `root}
`

// teamServer is a member at which only the team red may use /locks, /config/red and /services/red.
type teamServer struct {
	*Server
	super data.Tree
	users string // the path of the users file
	log   *auditedCluster
}

func startTeamServer(t *testing.T) teamServer {
	s := teamServer{users: filepath.Join(t.TempDir(), "users"), log: new(auditedCluster)}
	write(t, s.users, teamUsers)
	var err error
	s.Server, err = Listen(Config{
		Admin: AdminConfig{UsersFile: s.users}, SuperUsers: []tiers.Identity{identity.Subject("CN=root")},
		Logger: slog.New(slog.NewJSONHandler(s.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	})
	mustDo(t, "create a server", err)
	t.Cleanup(func() { s.Close() })
	var node *coord.Node
	node, err = s.OpenNode(t.Context(), memberConfig(t))
	mustDo(t, "open a member", err)
	mustDo(t, "wait for the member", node.Ready(t.Context()))

	s.super = superReader{node, tiers.As(node.Tier(), identity.Super())}
	for _, path := range []string{"/locks", "/config/red", "/services/red"} {
		_, err = data.Put(t.Context(), s.super, path, nil)
		mustDo(t, "create "+path, err)
		_, err = tiers.Do(t.Context(), s.super.Tier(), tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpSetACL, Path: path, Version: tiers.AnyVersion,
			ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: identity.Subject("CN=red")}},
		}}})
		mustDo(t, "set the ACL of "+path, err)
	}
	return s
}

func TestRoleWriteFollowsACLs(t *testing.T) {
	t.Parallel()
	s := startTeamServer(t)
	const value = "path=/config/red/limit"
	grant := lockCall{method: "POST", query: jobQuery, user: "red"}.expect(t, s.Server, 200)
	for _, call := range []lockCall{
		{method: "PUT", target: "/v1/config/value", query: value, body: "1"},
		{method: "PUT", target: "/v1/config/value", query: value, body: "2"},
		{method: "PUT", target: "/v1/config/rollback", query: value + "&version=0"},
		{method: "DELETE", target: "/v1/tree", query: value + "&version=2"},
		{method: "POST", query: "path=/locks/other"}, getJob, grant.then("PUT"),
	} {
		call.user = "blue"
		call.expect(t, s.Server, 403)
		call.user = "red"
		call.expect(t, s.Server, 200)
	}
	lockCall{method: "DELETE", query: jobQuery, handle: grant.Handle, user: "blue"}.expect(t, s.Server, 403)
	lockCall{method: "DELETE", target: "/v1/tree", query: "path=/locks&version=0&below=true", user: "blue"}.
		expect(t, s.Server, 403)
	grant.then("PUT").expect(t, s.Server, 200)
}

func TestRoleWriteCannotChangeSystemZnodesAsSuperUser(t *testing.T) {
	t.Parallel()
	s := startTeamServer(t)
	for _, path := range []string{
		"/zookeeper", "/zookeeper/strata", "/zookeeper/strata/limits/x", "/zookeeper/config",
		"/zookeeper/quota/locks/zookeeper_limits",
	} {
		for _, call := range []lockCall{
			{method: "PUT", target: "/v1/config/value", query: "path=" + path, body: "count=1"},
			{method: "PUT", target: "/v1/config/value", query: "ttl=1m&path=" + path},
			{method: "PUT", target: "/v1/config/rollback", query: "version=0&path=" + path},
			{method: "POST", query: "path=" + path},
		} {
			call.user = "root"
			if r := call.send(t.Context(), s.Server); r.status != 403 {
				t.Errorf("%s %s?%s = %d %s, want 403", call.method, r.call.target, call.query, r.status, r.text)
			}
		}
	}
	for _, path := range []string{"/", "/zookeeper", "/zookeeper/strata"} {
		lockCall{method: "DELETE", target: "/v1/tree", query: "below=true&version=0&path=" + path, user: "root"}.
			expect(t, s.Server, 400)
	}
}

func TestHTTPWaiterThatLosesItsRoleGetsNoLock(t *testing.T) {
	t.Parallel()
	s := startTeamServer(t)
	grant := lockCall{method: "POST", query: jobQuery + "&ttl=40s", user: "root"}.expect(t, s.Server, 200)
	reply := startWaiter(t.Context(), t, lockCall{method: "POST", query: jobQuery + "&wait=5m", user: "red"},
		s.Server, s.super)
	write(t, s.users, strings.Replace(teamUsers, "role: write", "role: app", 1))
	mustDo(t, "reload the users", s.adminAuth.reload())

	grant.then("DELETE").expect(t, s.Server, 204)
	if r := (<-reply).expect(t, 403); strings.Contains(r.text, "handle") {
		t.Errorf("response = %s, want no handle", r.text)
	}
	if n := contenders(t, s.super); n != 0 {
		t.Errorf("contenders = %d, want 0", n)
	}
}

func TestHTTPLockIsAuditedAndListedWithoutItsHandle(t *testing.T) {
	t.Parallel()
	s := startTeamServer(t)
	grant := lockCall{method: "POST", query: jobQuery, user: "red"}.expect(t, s.Server, 200)
	grant.then("PUT").expect(t, s.Server, 200)
	write(t, s.users, teamUsers+"ops: {role: change, token: "+tokenPrefix+"ops}\n")
	mustDo(t, "reload the users", s.adminAuth.reload())
	for _, target := range []string{"/v1/sessions", "/v1/locks"} {
		text := lockCall{method: "GET", target: target, user: "ops"}.expect(t, s.Server, 200).text
		if !strings.Contains(text, "user:red") || !strings.Contains(text, "HTTP lock") {
			t.Errorf("GET %s = %s, want the holder's user and tag", target, text)
		}
	}
	grant.then("DELETE").expect(t, s.Server, 204)
	grant.then("PUT").expect(t, s.Server, 410)

	mustDo(t, "close the server", s.Close())
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	if bytes.Contains(s.log.log.Bytes(), []byte(grant.Handle[:30])) {
		t.Error("the log contains the handle")
	}
	var got []string
	for line := range strings.Lines(s.log.log.String()) {
		if _, what, _ := strings.Cut(line, `"what":"`); strings.Contains(what, "/v1/locks/holder") {
			_, level, _ := strings.Cut(line, `"level":"`)
			got = append(got, level[:4]+" "+strings.Fields(what)[0])
		}
	}
	if want := "INFO POST, DEBU PUT, INFO DELETE, INFO PUT"; strings.Join(got, ", ") != want {
		t.Errorf("audit records = %q, want %s", got, want)
	}
}
