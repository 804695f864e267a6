package server

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// endingNodes is the number of members, relays and agents of an endingCluster.
const endingNodes = 5

// credentials returns the session and the password in the handle of a grant.
func (r lockReply) credentials(t *testing.T) (tiers.SessionID, []byte) {
	t.Helper()
	b, err := base64.RawURLEncoding.DecodeString(r.Handle)
	mustDo(t, "decode the handle", err)
	return tiers.SessionID(binary.BigEndian.Uint64(b[20:])), b[4:20]
}

// renewFor renews a grant at srv once per second, and returns the last response.
func (r lockReply) renewFor(t *testing.T, srv *Server, d time.Duration) (last lockReply) {
	t.Helper()
	for range d / time.Second {
		time.Sleep(time.Second)
		last = r.then("PUT").expect(t, srv, 200)
	}
	return last
}

// zxid returns the cluster's latest zxid, which each attach of a registered session advances.
func (c *endingCluster) zxid() tiers.Zxid {
	c.t.Helper()
	mustDo(c.t, "catch up", tiers.Sync(c.t.Context(), c.Node(c.other).Tier(), "/"))
	return c.Node(c.other).Zxid()
}

func TestHTTPRenewalWritesNoLogEntry(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, grantor int) {
		strong := postJob("&ttl=4s").expect(t, c.server(grantor), 200)
		readonly := lockCall{method: "POST", query: "path=/config/job&ttl=4s"}.
			expect(t, c.server(grantor), 200)
		for node := range endingNodes {
			before := c.zxid()
			for range 5 {
				strong.renewFor(t, c.server(node), time.Second)
				readonly.then("PUT").expect(t, c.server(node), 200)
			}
			if after := c.zxid(); after != before {
				t.Errorf("renewals at node %d moved the zxid from %v to %v", node, before, after)
			}
		}
	})
}

// After an agent's failover, the zxid keeps a lagging member from reporting an outdated timeout.
func TestHTTPRenewalCarriesZxidOfItsRead(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		grant := postJob("").expect(t, c.server(c.leader), 200)
		c.put(t, c.leader, "/later", "")
		var seen tiers.Zxid
		editHolderParts(c.server(node), func(p *holderParts) {
			renewer := p.renewer
			p.renewer = renewerFunc(func(ctx context.Context, r sideband.LeaseRenewal) (time.Duration, error) {
				seen = r.Seen
				return renewer.RenewLease(ctx, r)
			})
		})
		want := c.zxid()
		grant.then("PUT").expect(t, c.server(node), 200)
		if seen < want {
			t.Errorf("Seen = %v, want at least %v", seen, want)
		}
	})
}

func TestAttachingAndUnattachedHTTPRenewalsAlternate(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		grant := postJob("&ttl=4s").expect(t, c.server(c.leader), 200)
		editHolderParts(c.server(node), attachToRenew)
		for range 2 {
			before := c.zxid()
			grant.renewFor(t, c.server(node), 6*time.Second)
			if c.zxid() == before {
				t.Error("the zxid is unchanged, want renewals that attach the session")
			}
			grant.renewFor(t, c.server(c.other), 6*time.Second)
		}
	})
}

func (c *describedCluster) server(node int) *Server {
	s, _ := c.servers.Load(node)
	return s.(*Server)
}

// listed returns the session of a grant as "strata sessions" shows it at a node.
func (c *describedCluster) listed(t *testing.T, node int, grant lockReply) api.Session {
	t.Helper()
	id, _ := grant.credentials(t)
	list := c.list(node, "id="+id.String())
	if len(list.Sessions) != 1 || list.Sessions[0].SilentMS == nil {
		t.Fatalf("sessions = %+v, want one with silent_ms", list.Sessions)
	}
	return list.Sessions[0]
}

func TestHTTPLockDoesNotDependOnItsHost(t *testing.T) {
	t.Parallel()
	crash, restart := (*describedCluster).Crash, (*describedCluster).Restart
	for name, x := range map[string]struct {
		leads         bool
		disturb, heal func(c *describedCluster, host int) // either may be nil
	}{
		"healthy voter":      {},
		"crashed follower":   {disturb: crash},
		"restarted follower": {disturb: crash, heal: restart},
		"restarted leader":   {leads: true, disturb: crash, heal: restart},
		"partitioned follower": {
			disturb: (*describedCluster).Isolate, heal: func(c *describedCluster, _ int) { c.Heal() },
		},
		"replica": {disturb: func(c *describedCluster, host int) {
			err := c.Node(host).ChangeMember(c.t.Context(), memberName(host), coord.DemoteMember, false)
			if err != nil {
				c.t.Fatalf("demote the host: %v", err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := newDescribedCluster(t)
				host, other := (c.Leader()+1)%3, (c.Leader()+2)%3
				if x.leads {
					host = c.Leader()
				}
				srv := c.server(other)
				grant := postJob("&ttl=6s").expect(t, c.server(host), 200)
				grant.renewFor(t, srv, time.Second) // the host shares the description meanwhile
				if x.disturb != nil {
					x.disturb(c, host)
				}
				polltest.Until(t, "a renewal succeeds", 100*time.Millisecond, 5*time.Second,
					func() bool { return grant.then("PUT").send(t.Context(), srv).status == 200 })
				grant.renewFor(t, srv, 15*time.Second)
				if x.heal != nil {
					x.heal(c, host)
				}
				last := grant.renewFor(t, srv, 10*time.Second)

				time.Sleep(2 * time.Second)
				s := c.listed(t, other, grant)
				sinceSent := time.Since(last.until).Milliseconds() + last.ValidMS
				if *s.SilentMS < 1900 || *s.SilentMS > sinceSent {
					t.Errorf("silent_ms = %d, want the time since the last renewal, 1900 to %d",
						*s.SilentMS, sinceSent)
				}
				if s.Tag != "HTTP lock" {
					t.Errorf("tag = %q, want that of the client", s.Tag)
				}

				postJob("").expect(t, srv, 200)
				if late := time.Since(last.until); late < 0 || late > 3*time.Second {
					t.Errorf("a silent holder's lock passed on %v after its deadline, want 0 to 3s", late)
				}
				grant.then("PUT").expect(t, srv, 410)
			})
		})
	}
}

func TestHTTPRenewalPromisesShorterOfTTLAndLoggedTimeout(t *testing.T) {
	atEachServerKind(t, func(t *testing.T, c *endingCluster, node int) {
		grant := postJob("&ttl=10s").expect(t, c.server(node), 200)
		id, password := grant.credentials(t)
		for _, x := range []struct {
			logged  time.Duration
			validMS int64
		}{{20 * time.Second, 9000}, {5 * time.Second, 4500}} {
			table := c.Node(c.other).Sessions()
			attached, err := table.Attach(t.Context(), id, password, x.logged, func(error) {})
			mustDo(t, "change the session's timeout", err)
			table.Detach(attached)
			time.Sleep(time.Second) // Attach does not wait for the log entry at the host

			r := grant.then("PUT").expect(t, c.server(node), 200)
			if r.ValidMS != x.validMS {
				t.Errorf("valid_ms with a logged timeout of %v = %d, want %d", x.logged, r.ValidMS, x.validMS)
			}
			if r.Handle != grant.Handle {
				t.Errorf("with a logged timeout of %v, the handle has changed", x.logged)
			}
		}
	})
}

// A custom tier expires a session after twice its timeout, unless the host passes on heartbeats.
func TestHTTPRenewalReachesCustomTier(t *testing.T) {
	withSimulatedNetwork(t, func(t *testing.T, network *simnet.Net) {
		own := memtier.New(memtier.Options{Mounts: []string{"/own"}})
		defer own.Close()
		srv, err := Listen(Config{})
		mustDo(t, "create a server", err)
		defer srv.Close()
		node, err := srv.OpenNode(t.Context(), coord.Config{
			Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:7400", Network: network.Host("127.0.0.1"),
			Tiers: map[string]tiers.Tier{"own": own}, Routes: []coord.Route{{Prefix: "/own", Tier: "own"}},
		})
		mustDo(t, "open a member", err)
		mustDo(t, "wait for the member", node.Ready(t.Context()))

		acquire := lockCall{method: "POST", query: "path=/own/job&ttl=4s&wait=0s"}
		grant := acquire.expect(t, srv, 200)
		for range 10 {
			time.Sleep(time.Second)
			// No quorum confirms a lease in a custom tier, so the server must not promise one.
			grant.then("PUT").expect(t, srv, 503)
		}
		acquire.expect(t, srv, 409)
	})
}
