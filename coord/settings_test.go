package coord

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/tiers"
)

var eventualLockRoutes = []Route{{Prefix: "/locks", Tier: TierEventual},
	{Prefix: "/services", Tier: TierEventual}}

// expectRoutesError checks that Open fails with a RoutesError that contains want.
func expectRoutesError(t *testing.T, cfg Config, want string) {
	t.Helper()
	cfg.Logger = testLogger(cfg.Name)
	n, err := Open(t.Context(), cfg)
	if err == nil {
		_ = n.Close()
	}
	var routes *RoutesError
	if !errors.As(err, &routes) || !strings.Contains(err.Error(), want) {
		t.Errorf("member %s: %v, want a RoutesError with %q", cfg.Name, err, want)
	}
}

func TestJoinWithConflictingRoutesIsRejected(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testJoinWithConflictingRoutesIsRejected)
}

func testJoinWithConflictingRoutesIsRejected(t *testing.T, w *testNetwork) {
	first := w.addNode(Config{Name: "one", Dir: t.TempDir(), Tick: time.Second})
	ready(t, first)
	join := []string{first.Addr().String()}
	dir := filepath.Join(t.TempDir(), "data")
	conflicting := Config{Name: "two", Dir: dir, Bind: "10.0.0.2:7400",
		Network: w.net.Host("10.0.0.2"),
		Join:    join, Routes: eventualLockRoutes}
	expectRoutesError(t, conflicting, "/locks is eventual for this member and strong in its cluster, as member one says")
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("Stat of the rejected member's directory = %v, want it missing", err)
	}
	awaitSettings(t, first)
	expectRoutesError(t, conflicting, "as member one says")

	// If only the read mode or the tick differs, the member adopts the cluster's settings.
	conflicting.Routes, conflicting.Tick = []Route{{Prefix: "/services", Tier: TierEventual},
		{Prefix: "/locks", Tier: TierReadonly}}, 3*time.Second
	second := openNode(t, conflicting)
	ready(t, second)
	s := second.Settings()
	if s.Tick != time.Second || !slices.Equal(s.Routes, first.Settings().Routes) ||
		s.Since.IsZero() {
		t.Errorf("Settings() = %+v, want the cluster's tick and routes", s)
	}
	if c := second.Tier().Contract("/locks/x"); !c.Linearizable {
		t.Errorf("Contract(/locks/x) = %+v, want it linearizable", c)
	}
}

// A member checks its routes against its data directory, even while its peers are down.
func TestRestartWithConflictingRoutesIsRejected(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testRestartWithConflictingRoutesIsRejected)
}

func testRestartWithConflictingRoutesIsRejected(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	leader, _ := leaderOf(t, ns)
	awaitSettings(t, leader)
	n := ns[0]
	until(t, "the settings are stored", func() bool {
		b, err := os.ReadFile(filepath.Join(n.member().cfg.Dir, datadir.ClusterFile))
		return err == nil && strings.Contains(string(b), `"revision": 1`)
	})
	for _, n := range ns {
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	cfg := n.member().cfg
	cfg.Routes, cfg.Tick, cfg.MinSessionTimeout, cfg.MaxSessionTimeout = eventualLockRoutes, 0, 0, 0
	expectRoutesError(t, cfg, "according to its data directory")
	cfg.Routes = nil
	if s := openNode(t, cfg).Settings(); s.Revision != 1 || s.Tick != 500*time.Millisecond {
		t.Errorf("Settings() = %+v, want revision 1 and a tick of 500ms", s)
	}
}

func TestRestartKeepsStoredRoutes(t *testing.T) {
	cfg := Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0", Routes: eventualLockRoutes}
	n := openNode(t, cfg)
	ready(t, n)
	until(t, "the routes are stored", func() bool {
		b, err := os.ReadFile(filepath.Join(cfg.Dir, datadir.ClusterFile))
		return err == nil && strings.Contains(string(b), `"/locks"`)
	})
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.Routes = []Route{{Prefix: "/", Tier: TierStrong}}
	expectRoutesError(t, cfg, "according to its data directory")
	cfg.Routes = nil
	n = openNode(t, cfg)
	if c := n.Tier().Contract("/locks"); c.Tier != TierEventual {
		t.Errorf("tier of /locks = %s, want eventual", c.Tier)
	}
	ready(t, n)
	awaitSettings(t, n)
	routes := n.member().agreement.Current().Routes
	if r := clusterconf.Lookup(routes, "/locks"); r.Tier != TierEventual {
		t.Errorf("committed route of /locks = %v, want eventual", r)
	}
}

// Founding members without configured routes adopt those of a peer. Members with conflicting routes
// do not bootstrap until the conflict is resolved.
func TestBootstrapWaitsForMatchingRoutes(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testBootstrapWaitsForMatchingRoutes)
}

func testBootstrapWaitsForMatchingRoutes(t *testing.T, w *testNetwork) {
	a := w.addNode(Config{Name: "a", Dir: t.TempDir(), BootstrapExpect: 3,
		Routes: eventualLockRoutes})
	join := []string{a.Addr().String()}
	b := w.addNode(Config{Name: "b", Dir: t.TempDir(), BootstrapExpect: 3, Join: join})
	if c := b.Tier().Contract("/locks"); c.Tier != TierEventual {
		t.Errorf("tier of /locks at a member without configured routes = %s, want eventual", c.Tier)
	}
	conflicting := Config{Name: "c", Dir: t.TempDir(), BootstrapExpect: 3, Join: join,
		Routes: []Route{{Prefix: "/services", Tier: TierEventual}}}
	c := w.addNode(conflicting)
	for _, n := range []*Node{a, c} {
		until(t, "ReadyErr names the conflicting route", func() bool {
			err := n.ReadyErr()
			return err != nil && strings.Contains(err.Error(),
				"/locks is eventual for member a and strong for member c")
		})
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	conflicting.Routes = eventualLockRoutes
	ns := []*Node{a, b, w.addNode(conflicting)}
	ready(t, ns...)
	leader, _ := leaderOf(t, ns)
	awaitSettings(t, leader)
	for _, n := range ns {
		until(t, "the member has the committed settings", func() bool {
			return n.Settings().Revision == 1
		})
		routes := n.member().agreement.Current().Routes
		if r := clusterconf.Lookup(routes, "/locks"); r.Tier != TierEventual {
			t.Errorf("route of /locks at %s = %v, want eventual", n.Name(), r)
		}
	}
}

// A member with conflicting routes that reaches its cluster only after Open returns is also
// rejected, and serves no reads.
func TestRouteConflictAfterOpenStopsServing(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testRouteConflictAfterOpenStopsServing)
}

func testRouteConflictAfterOpenStopsServing(t *testing.T, w *testNetwork) {
	const late = "10.0.0.9"
	conflicting := w.addNode(Config{Name: "odd", Dir: t.TempDir(), Join: []string{late + ":7400"},
		Routes: eventualLockRoutes})
	one := w.open(Config{Name: "one", Dir: t.TempDir()}, late)
	ready(t, one)
	var routes *RoutesError
	if err := conflicting.Ready(t.Context()); !errors.As(err, &routes) {
		t.Errorf("Ready = %v, want a RoutesError", err)
	}
	if _, err := conflicting.Tier().Read(t.Context(), tiers.Query{Path: "/locks",
		Want: tiers.WantStat}); !errors.As(err, &routes) {
		t.Errorf("Read(/locks) = %v, want a RoutesError", err)
	}
	if servers := one.member().strong.Servers(); len(servers) != 1 {
		t.Errorf("Raft servers = %v, want only the first member", servers)
	}
}

// The session timeout bounds change once all members are configured with the same new tick.
func TestSessionTimeoutsFollowNewTick(t *testing.T) {
	t.Parallel()
	cfg := Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0", Tick: time.Second}
	n := openNode(t, cfg)
	ready(t, n)
	awaitSettings(t, n)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.Tick = 500 * time.Millisecond
	n = openNode(t, cfg)
	until(t, "the new tick is committed", func() bool { return n.Settings().Tick == cfg.Tick })
	lease, err := n.Sessions().Open(t.Context(), time.Millisecond, func(error) {})
	if err != nil || lease.Timeout != time.Second {
		t.Errorf("Open = timeout %v, %v, want the new minimum of 1s", lease.Timeout, err)
	}
}

// The first committed settings move tiers.OwnPath out of an eventual root, which hides earlier
// writes there and disconnects agents. That must happen before a new member serves clients.
func TestNewMemberWithEventualRootIsReadyOnlyWithFinalRoutes(t *testing.T) {
	t.Parallel()
	poll := func(check func(*Node) error) func(*testing.T, *Node) {
		return func(t *testing.T, n *Node) {
			for deadline := time.Now().Add(time.Minute); check(n) != nil; {
				if now := <-time.After(time.Millisecond); now.After(deadline) {
					t.Fatal(check(n))
				}
			}
		}
	}
	for name, wait := range map[string]func(*testing.T, *Node){
		"Ready":        func(t *testing.T, n *Node) { ready(t, n) },
		"ReadyErr":     poll((*Node).ReadyErr),
		"DiscoveryErr": poll((*Node).DiscoveryErr),
	} {
		t.Run(name, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				n := w.addNode(Config{Name: "one", Dir: t.TempDir(),
					Routes: []Route{{Prefix: "/", Tier: TierEventual}}})
				wait(t, n)
				if got := n.Tier().Contract(tiers.OwnPath).Tier; got != TierReadonly {
					t.Errorf("tier of %s = %s, want %s", tiers.OwnPath, got, TierReadonly)
				}
			})
		})
	}
}
