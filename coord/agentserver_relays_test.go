package coord

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// relay starts an agent that serves other agents.
func (x *credentials) relay(c *testCluster, i int) *agent.Agent {
	x.t.Helper()
	host := fmt.Sprintf("10.0.2.%d", i+1)
	f := tlsFiles(x.t, x.ca, certs.Holder{Name: fmt.Sprint("relay", i), Hosts: []string{host}},
		year)
	r, err := agent.Open(x.t.Context(), agent.Config{
		Members: []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}, Listen: host +
			":7400",
		Network: c.net.Host(host), TLS: agent.TLS{Cert: f.Cert, Key: f.Key, CA: f.CA},
		Logger: testLogger(fmt.Sprint("relay", i)),
	})
	if err != nil {
		x.t.Fatal(err)
	}
	return r
}

// Behind a relay, an agent can read and watch exactly the znodes that its own identity allows,
// regardless of the relay's permissions. No ip ACL matches it.
func TestRelayEnforcesEachAgentsOwnPermissions(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		x := &credentials{t, newCA(t)}
		c := newTestCluster(t, 1, 3, x.members())
		defer c.close()
		admin := openAgent(t, c, 9, x.certificate("admin", year))
		defer admin.Close()
		createPrivate := func(path, scheme, id string) {
			op := create(path, tiers.Persistent)
			op.ACL = []tiers.ACL{
				{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "x509", ID: "CN=admin"}},
				{Perms: tiers.PermRead, Who: tiers.Identity{Scheme: scheme, ID: id}},
			}
			do(t, admin.Tier(), 0, op)
		}
		do(t, admin.Tier(), 0, create("/config", tiers.Persistent))
		for _, dir := range []string{"/config/a", "/config/b"} {
			do(t, admin.Tier(), 0, create(dir, tiers.Persistent))
		}
		// The relay may read all of /config/a, but not all of /config/b.
		createPrivate("/config/a/relay", "x509", "CN=relay0")
		createPrivate("/config/b/web", "x509", "CN=web")
		createPrivate("/config/b/db", "x509", "CN=db")
		createPrivate("/config/b/ip", "ip", "10.0.2.1")
		createPrivate("/config/b/own-ip", "ip", "10.0.1.1")

		relay := x.relay(c, 0)
		defer relay.Close()
		at := []string{relay.Addr().String()}
		web, db := openAgentAt(t, c, 0, x.certificate("web", year), at),
			openAgentAt(t, c, 1, x.token("db"), at)
		defer web.Close()
		defer db.Close()
		for _, x := range []struct {
			name     string
			a        *agent.Agent
			readable map[string]bool
		}{
			{"web", web, map[string]bool{"/config/b/web": true}},
			{"db", db, map[string]bool{"/config/b/db": true}},
		} {
			for _, dir := range []string{"/config/a", "/config/b"} {
				events := make(chan tiers.Event, 100)
				if err := x.a.Tier().AddWatch(dir, tiers.ScopeRecursive,
					eventChan(events)); err != nil {
					t.Fatal(err)
				}
				for range 3 { // first from the member, then from the cache
					for _, path := range []string{
						"/config/a/relay", "/config/b/web", "/config/b/db", "/config/b/ip",
						"/config/b/own-ip",
					} {
						_, err := x.a.Tier().Read(t.Context(),
							tiers.Query{Path: path, Want: tiers.WantData})
						if x.readable[path] && err != nil || !x.readable[path] &&
							!errors.Is(err, tiers.ErrNoAuth) {
							t.Errorf("%s: Read(%s) = %v, want allowed = %v",
								x.name, path, err, x.readable[path])
						}
					}
					<-time.After(time.Second)
				}
				for _, name := range []string{"/relay", "/web", "/db", "/ip", "/own-ip"} {
					path := dir + name
					if _, err := admin.Tier().Read(t.Context(),
						tiers.Query{Path: path}); err != nil {
						continue
					}
					do(t, admin.Tier(), 0, tiers.Op{
						Kind: tiers.OpSetData, Path: path, Data: []byte("2"),
						Version: tiers.AnyVersion,
					})
					<-time.After(time.Second)
					notified := false
					for len(events) > 0 {
						ev := <-events
						notified = notified || ev.Path == path
					}
					if notified != x.readable[path] {
						t.Errorf("%s: notified of %s = %v, want %v",
							x.name, path, notified, x.readable[path])
					}
				}
			}
		}
	})
}
