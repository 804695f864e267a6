package agentclient

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentserver"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const (
	searchClientHost = "10.0.1.1"
	forwarderHost    = "10.0.2.1" // the source of relayed connections
	balancerAddr     = "balancer:7400"
	// maxProbeGap is the longest time between two probes, and probeSlack covers the last one.
	maxProbeGap = quorumProbeInterval * 3 / 2
	probeSlack  = time.Second
)

// splitCluster is a cluster whose members advertise only themselves while they have no quorum. Its
// client's dials are recorded, and can pass through load balancers and relays.
type splitCluster struct {
	*testCluster
	isolated, foreign, stale atomic.Uint32 // bit sets of members
	staleRelays              atomic.Bool   // relays report no quorum on connections for feeds

	mu sync.Mutex
	// forward maps the address of a load balancer, or of a relay if it starts with "10.0.3.", to a
	// function that chooses a member.
	forward map[string]func() int
	refused map[string]bool
	dials   []string
}

func newSplitCluster(t *testing.T, members int) *splitCluster {
	h := &splitCluster{
		testCluster: newTestCluster(t, 0, memtier.Options{}),
		forward:     map[string]func() int{}, refused: map[string]bool{},
	}
	for i := range members {
		h.addrs = append(h.addrs, fmt.Sprintf("10.0.0.%d:7400", i+1))
	}
	for i, addr := range h.addrs {
		in := func(set *atomic.Uint32) bool { return set.Load()&(1<<i) != 0 }
		h.serve(addr, agentserver.Config{
			Member: fmt.Sprint("m", i+1),
			Alone:  func() bool { return in(&h.isolated) },
			Members: func() []string {
				if in(&h.isolated) {
					return []string{addr}
				}
				return h.addrs
			},
			Cluster: func() string {
				if in(&h.foreign) {
					return "other"
				}
				return h.cluster
			},
			Outcome: func(
				context.Context, tiers.SessionID, tiers.RequestID, time.Time, bool,
			) (tiers.Outcome, error) {
				if in(&h.isolated) {
					return tiers.Outcome{}, tiers.ErrUnavailable
				}
				return tiers.Outcome{Fate: tiers.FateNever}, nil
			},
			SyncedThrough: func() tiers.Zxid {
				if in(&h.stale) {
					return 1
				}
				return 0
			},
		})
	}
	h.serve(forwarderHost+":7400", agentserver.Config{
		Member: "relay", FeedsOnly: true, Alone: h.staleRelays.Load,
		Cluster: func() string { return h.cluster },
	})
	return h
}

func (h *splitCluster) listen(addr string) net.Listener {
	host, _, _ := net.SplitHostPort(addr)
	l, err := h.net.Host(host).Listen(addr)
	if err != nil {
		h.t.Fatal(err)
	}
	return l
}

func (h *splitCluster) serve(addr string, cfg agentserver.Config) {
	cfg.Tier, cfg.Sessions, cfg.Feeder = h.Sessions.Tier(), h.Sessions, h.Tier
	cfg.Routes = func() []string { return []string{"/"} }
	cfg.Ready = func() error { return nil }
	cfg.Who = func(c net.Conn) (agentserver.Agent, error) {
		relayed := strings.HasPrefix(c.RemoteAddr().String(), forwarderHost+":")
		return agentserver.Agent{Trusted: true, Relayed: relayed}, nil
	}
	h.servers = append(h.servers, agentserver.Serve(h.listen(addr), cfg))
}

// route makes addr lead to the member that choose returns.
func (h *splitCluster) route(addr string, choose func() int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forward[addr] = choose
}

// refuse makes the client's connections to addrs fail, and all others succeed.
func (h *splitCluster) refuse(addrs ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.refused)
	for _, a := range addrs {
		h.refused[a] = true
	}
}

// takeDials returns the addresses that were dialed since the last call.
func (h *splitCluster) takeDials() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	dials := h.dials
	h.dials = nil
	return dials
}

func (h *splitCluster) dial(ctx context.Context, addr string) (net.Conn, error) {
	from := searchClientHost
	h.mu.Lock()
	h.dials = append(h.dials, addr)
	refused := h.refused[addr]
	if choose := h.forward[addr]; choose != nil {
		from = "10.0.2.2"
		if strings.HasPrefix(addr, "10.0.3.") || strings.HasPrefix(addr, "relays:") {
			from = forwarderHost
		}
		addr = h.addrs[choose()]
	}
	h.mu.Unlock()
	if refused {
		return nil, errors.New("connection refused")
	}
	return h.net.Host(from).Dial(ctx, addr)
}

// dialRelay rejects the IP addresses of the name "relays", as a certificate for that name would.
func (h *splitCluster) dialRelay(ctx context.Context, addr string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(addr)
	ips, _ := h.config().LookupHost(ctx, "relays")
	if slices.Contains(ips, host) {
		return nil, peernet.ErrCertificate
	}
	return h.net.Host(searchClientHost).Dial(ctx, forwarderHost+":7400")
}

func (h *splitCluster) config(seeds ...string) Config {
	return Config{
		Members: seeds, Dial: h.dial, DialRelay: h.dialRelay,
		LookupHost: peernet.LookupHostOf(h.net.Host(searchClientHost)),
	}
}

func (h *splitCluster) open(cfg Config) *Client {
	c := Open(cfg)
	h.t.Cleanup(func() { c.Close() })
	return c
}

// strand returns a client that is connected to m1 while no member has a quorum. If knowsMembers is
// set, it has connected before the outage.
func (h *splitCluster) strand(cfg Config, knowsMembers bool) *Client {
	h.t.Helper()
	const all = 1<<32 - 1
	if !knowsMembers {
		h.isolated.Store(all)
	}
	h.refuse(h.addrs[1:]...)
	c := h.open(cfg)
	h.within(time.Minute, "connect", func() bool { return c.Member() != "" })
	h.isolated.Store(all)
	linkOf(c).Fail(errors.New("the member has lost its quorum"))
	h.within(time.Minute, "reconnect", func() bool { return c.Member() == "m1" && c.Alone() })
	time.Sleep(probeSlack)
	h.refuse()
	h.takeDials()
	return c
}

func (h *splitCluster) within(limit time.Duration, action string, done func() bool) {
	h.t.Helper()
	for end := time.Now().Add(limit); !done(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			h.t.Fatalf("the client did not %s within %v; it dialed %v", action, limit, h.takeDials())
		}
	}
}

// expectQuorum waits until c has found a quorum with at most the given number of probes, and has
// changed its connection exactly once.
func (h *splitCluster) expectQuorum(c *Client, probes int) {
	h.t.Helper()
	before := c.Stats().Reconnects
	h.takeDials()
	h.within(time.Duration(probes)*maxProbeGap+probeSlack, "find the quorum",
		func() bool { return c.Member() != "" && !c.Alone() })
	if dials := h.takeDials(); len(dials) > probes {
		h.t.Errorf("the client dialed %v, want at most %d dials", dials, probes)
	}
	if n := c.Stats().Reconnects - before; n != 1 {
		h.t.Errorf("the client reconnected %d times, want once", n)
	}
}

// expectSteadyProbes checks for a while that c keeps its connection, and dials at the rate of
// probes. It returns the dialed addresses.
func (h *splitCluster) expectSteadyProbes(c *Client) []string {
	h.t.Helper()
	const probes = 100 // the standard deviation is 3
	link := linkOf(c)
	time.Sleep(probes * quorumProbeInterval)
	if err := link.Err(); err != nil {
		h.t.Fatalf("the connection has failed with %v, want it open", err)
	}
	dials := h.takeDials()
	if n := len(dials); n < probes-17 || n > probes+17 {
		h.t.Errorf("the client dialed %d times, want about %d", n, probes)
	}
	return dials
}

func always(member int) func() int { return func() int { return member } }

func TestClientFindsQuorumThatReturnsWithoutItsMember(t *testing.T) {
	hosts := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
	for name, tc := range map[string]struct {
		members, minority int
		seeds             []string // all members if nil
		knowsMembers      bool
		probes            int
	}{
		"three members":           {members: 3, minority: 1, probes: 1},
		"five members":            {members: 5, minority: 2, probes: 2},
		"seven members":           {members: 7, minority: 3, knowsMembers: true, probes: 3},
		"one configured member":   {3, 1, []string{"10.0.0.1:7400"}, true, 1},
		"name of its member":      {3, 1, []string{"first:7400"}, true, 1},
		"name of several members": {3, 1, []string{"all:7400"}, false, 1},
		"forwarded port":          {3, 1, []string{balancerAddr}, true, 2},
		"obsolete addresses":      {3, 1, []string{"first:7400", "a:1", "b:1", "c:1"}, true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newSplitCluster(t, tc.members)
				h.net.SetName("first", hosts[0])
				h.net.SetName("all", hosts...)
				h.route(balancerAddr, always(0))
				seeds := tc.seeds
				if seeds == nil {
					seeds = h.addrs
				}
				c := h.strand(h.config(seeds...), tc.knowsMembers)
				if dials := h.expectSteadyProbes(c); slices.Contains(dials, h.addrs[0]) ||
					slices.Contains(dials, "first:7400") {
					t.Errorf("the client dialed %v, want no probe of its own member", dials)
				}
				h.isolated.Store(1<<tc.minority - 1)
				h.expectQuorum(c, tc.probes)
			})
		})
	}
}

func TestClientFindsQuorumBehindLoadBalancer(t *testing.T) {
	for _, silent := range []bool{false, true} {
		faketime.Test(t, func(t *testing.T) {
			h := newSplitCluster(t, 5)
			h.route(balancerAddr, always(0))
			for i := 1; silent && i <= len(h.addrs); i++ {
				h.net.Cut(searchClientHost, fmt.Sprint("10.0.0.", i))
			}
			c := h.strand(h.config(balancerAddr), true)
			if !silent {
				h.refuse(h.addrs...)
				linkOf(c).Fail(errUnused)
				time.Sleep(probeSlack)
				h.takeDials()
			}

			h.route(balancerAddr, func() int { return rand.N(len(h.addrs)) })
			dials := h.expectSteadyProbes(c)
			direct := slices.DeleteFunc(slices.Clone(dials), func(a string) bool { return a == balancerAddr })
			if len(direct) > len(dials)/directShare+1 || len(union(direct)) != len(h.addrs) {
				t.Errorf("silent %t: of %d probes, those of members are %v, want a fifth, and each member",
					silent, len(dials), direct)
			}

			// Only the probe reaches the quorum. A new connection would lead to m1 again.
			next := []int{2}
			h.isolated.Store(0b00011)
			h.route(balancerAddr, func() (member int) {
				if len(next) > 0 {
					member, next = next[0], nil
				}
				return member
			})
			h.expectQuorum(c, 2)
		})
	}
}

func TestClientKeepsConnectionIfItsOwnMemberRegainsQuorum(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newSplitCluster(t, 1)
		h.route(balancerAddr, always(0))
		c := h.strand(h.config(balancerAddr), true)
		link := linkOf(c)
		h.isolated.Store(0)
		time.Sleep(time.Minute)

		// A member polls its state, so it never reports the end of a very short outage.
		c.topology.setMembers(h.addrs, true)
		h.within(maxProbeGap+probeSlack, "notice the quorum", func() bool { return !c.Alone() })
		if err := link.Err(); err != nil {
			t.Errorf("the connection has failed with %v, want it open", err)
		}
		h.takeDials()
		time.Sleep(time.Minute)
		if dials := h.takeDials(); len(dials) > 0 {
			t.Errorf("with a quorum, the client dialed %v, want no probes", dials)
		}
	})
}

func TestProbesRejectOtherClusterAndStaleMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newSplitCluster(t, 3)
		c := h.strand(h.config(h.addrs...), true)
		c.newestCached.Store(new(func(uint64) tiers.Zxid { return 2 }))
		h.foreign.Store(0b010)
		h.stale.Store(0b100)
		h.isolated.Store(0b001)
		h.expectSteadyProbes(c)
		h.stale.Store(0)
		h.expectQuorum(c, 2)
	})
}

func TestProbesFollowRedirectsAndDiscovery(t *testing.T) {
	for _, redirects := range []bool{false, true} {
		faketime.Test(t, func(t *testing.T) {
			h := newSplitCluster(t, 3)
			var found atomic.Bool
			members := func() []string {
				if found.Load() {
					return h.addrs[1:]
				}
				return nil
			}
			cfg := h.config(h.addrs[0])
			if redirects {
				cfg.Members = append(cfg.Members, "10.0.4.1:7400")
				defer agentserver.ServeRedirect(h.listen("10.0.4.1:7400"), members).Close()
			} else {
				cfg.Find = members
			}
			c := h.strand(cfg, false)
			found.Store(true)
			h.isolated.Store(0b001)
			h.expectQuorum(c, 3)
		})
	}
}

func TestOfflineClientLooksBeyondUnusableHostOfName(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		faketime.Test(t, func(t *testing.T) {
			h := newSplitCluster(t, 3)
			h.net.SetName("all", "10.0.0.1", "10.0.0.2", "10.0.0.3")
			h.isolated.Store(0b001)
			h.stale.Store(0b001)
			if hangs {
				h.net.Freeze("10.0.0.1")
				defer h.net.Thaw("10.0.0.1")
			}
			h.refuse("all:7400")
			c := h.open(h.config("all:7400"))
			c.newestCached.Store(new(func(uint64) tiers.Zxid { return 2 }))
			h.refuse()
			h.within(dialTimeout+2*maxBackoff, "find the quorum",
				func() bool { return c.Member() != "" && !c.Alone() })
		})
	}
}

func TestClientFindsQuorumDuringRecovery(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newSplitCluster(t, 2)
		c := h.strand(h.config(h.addrs...), true)
		h.refuse(h.addrs[1])
		release := h.Tier.Hold()
		defer release()
		c.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: "/x", ACL: tiers.OpenACL},
		}})
		time.Sleep(probeSlack)
		linkOf(c).Fail(errUnused)
		time.Sleep(probeSlack)
		if got := c.Member(); got != "" {
			t.Fatalf("Member() = %q, want none while the outcome of a write is unknown", got)
		}

		h.refuse()
		h.isolated.Store(0b01)
		h.within(maxProbeGap, "find the quorum", func() bool { return c.Member() == "m2" })
	})
}

func TestClientBehindRelayFindsQuorum(t *testing.T) {
	const first, second, name = "10.0.3.1:7400", "10.0.3.2:7400", "relays:7400"
	for title, tc := range map[string]struct {
		seeds  []string
		moves  string // the relay that finds the quorum, if any
		probes int
	}{
		"through its relay":     {[]string{first}, first, 1},
		"through another relay": {[]string{first, second}, second, 2},
		"through a name":        {[]string{name}, second, 2},
		"directly":              {[]string{first}, "", 2 * directShare},
	} {
		t.Run(title, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newSplitCluster(t, 3)
				if tc.seeds[0] == name {
					h.net.SetName("relays", "10.0.3.1", "10.0.3.2")
				}
				for _, relay := range []string{first, second, name} {
					h.route(relay, always(0))
				}
				c := h.strand(h.config(tc.seeds...), true)
				h.isolated.Store(0b001)
				h.route(tc.moves, always(1))
				h.expectQuorum(c, tc.probes)

				time.Sleep(probeSlack)
				if got, want := usesRelay(c), tc.moves != ""; got != want {
					t.Errorf("the client reads feeds from a relay: %t, want %t", got, want)
				}
			})
		})
	}
}

func TestClientReturnsOnlyToRelayWithQuorum(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const relay = "10.0.3.1:7400"
		h := newSplitCluster(t, 3)
		h.route(relay, always(0))
		c := h.strand(h.config(relay), true)
		h.isolated.Store(0b001)
		h.expectQuorum(c, 2*directShare)

		link := linkOf(c)
		time.Sleep(3 * relayProbeInterval)
		if err := link.Err(); err != nil {
			t.Fatalf("the direct connection has failed with %v, want it open", err)
		}
		h.route(relay, always(1))
		h.within(2*relayProbeInterval, "return to the relay", func() bool { return usesRelay(c) })
	})
}

func TestClientKeepsConnectionWhileOnlyRelaysLackQuorum(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		relays := []string{"10.0.3.1:7400", "10.0.3.2:7400"}
		h := newSplitCluster(t, 2)
		h.route(relays[0], always(0))
		h.route(relays[1], always(1))
		h.refuse(h.addrs...)
		h.staleRelays.Store(true)
		c := h.open(h.config(relays...))
		h.within(time.Minute, "connect", c.Alone)
		link := linkOf(c)
		time.Sleep(time.Minute)
		if err := link.Err(); err != nil {
			t.Errorf("the connection has failed with %v, want it open", err)
		}
	})
}

func usesRelay(c *Client) bool {
	c.rpc.mu.Lock()
	defer c.rpc.mu.Unlock()
	return c.rpc.relay != nil
}
