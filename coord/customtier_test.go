package coord

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func newMemoryTier(t *testing.T, mounts ...string) *memtier.Tier {
	m := memtier.New(memtier.Options{Mounts: mounts})
	t.Cleanup(m.Close)
	return m
}

// The customTier wrapper preserves the wrapped tier's contract, except that it replaces zxids.
func TestCustomTierConformsToContract(t *testing.T) {
	tiertest.Run(t, tiertest.Harness{Bubble: faketime.Test,
		New: func(t *testing.T, _ int) *tiertest.Cluster {
			own := &customTier{Tier: newMemoryTier(t), name: "own",
				zxid: func() tiers.Zxid { return 1 << 40 }}
			return &tiertest.Cluster{Members: []tiertest.Member{{Tier: own}}}
		}})
}

func TestCustomTierServesItsRoute(t *testing.T) {
	t.Parallel()
	own := newMemoryTier(t, "/own")
	cfg := Config{
		Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0",
		Tiers:  map[string]tiers.Tier{"mine": own},
		Routes: []Route{{Prefix: "/own", Tier: "mine"}},
	}
	n := openNode(t, cfg)
	ready(t, n)
	if v, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/",
		Want: tiers.WantChildren}); err != nil || !slices.Contains(v.Children, "own") {
		t.Errorf("children of / = %q, %v, want own among them", v.Children, err)
	}
	s := newSession(t, n)
	before := n.Zxid() // the cluster may commit concurrently
	r := do(t, n.Tier(), s.ID(), create("/own/e", tiers.Ephemeral))
	if after := n.Zxid(); r.Zxid < before || r.Zxid > after {
		t.Errorf("zxid of the write = %v, want between the cluster's %v and %v",
			r.Zxid, before, after)
	}
	v, err := own.Read(t.Context(), tiers.Query{Path: "/own/e"})
	if err != nil || v.Stat.EphemeralOwner != s.ID() {
		t.Errorf("Stat in the custom tier = %+v, %v, want the session as owner", v.Stat, err)
	}
	// The custom tier's own zxids never reach this cluster zxid.
	if _, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/own/e",
		AtLeast: n.Zxid()}); err != nil {
		t.Error(err)
	}
	if list := n.SessionList(); len(list) != 1 || !slices.Equal(list[0].Ephemerals,
		[]string{"/own/e"}) {
		t.Errorf("SessionList() = %+v, want one session that owns /own/e", list)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := own.Read(t.Context(), tiers.Query{Path: "/own/e"}); !errors.Is(err,
		tiers.ErrNoNode) {
		t.Errorf("Read of the ephemeral after its session closed = %v, want ErrNoNode", err)
	}
	awaitSettings(t, n)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}

	cfg.Routes, cfg.Tiers = nil, nil
	if n, err := Open(t.Context(), cfg); !errors.Is(err, ErrNoTier) ||
		!strings.Contains(err.Error(), "/own") {
		t.Errorf("Open without the tier = %v, %v, want ErrNoTier that names /own", n, err)
	}
}

func TestInvalidCustomTiersAreRejected(t *testing.T) {
	own := newMemoryTier(t)
	for want, cfg := range map[string]Config{
		"choose another name": {Tiers: map[string]tiers.Tier{TierStrong: own}},
		"letters":             {Tiers: map[string]tiers.Tier{"a=b": own}},
		"nil":                 {Tiers: map[string]tiers.Tier{"own": nil}},
		"unknown tier": {Tiers: map[string]tiers.Tier{"own": own},
			Routes: []Route{{Prefix: "/x", Tier: "mine"}}},
		"invalid tier name": {Routes: []Route{{Prefix: "/x", Tier: "a b"}}},
	} {
		cfg.Name, cfg.Dir, cfg.Bind = "one", t.TempDir(), "127.0.0.1:0"
		if n, err := Open(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Open = %v, %v, want an error with %q", n, err, want)
		}
	}
}

// A path can be routed to a custom tier only if every member has it. Watches follow the path.
func TestRouteToCustomTierRequiresItOnAllMembers(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ips := []string{"10.0.0.1", "10.0.0.2"}
		var ns []*Node
		start := func(i int, dir string, own map[string]tiers.Tier) *Node {
			return w.open(Config{
				Name: "m" + ips[i], Dir: dir, Join: []string{ips[0] + ":7400", ips[1] + ":7400"},
				BootstrapExpect: 2, Tiers: own, Logger: testLogger(ips[i]),
			}, ips[i])
		}
		own := func() map[string]tiers.Tier {
			return map[string]tiers.Tier{"mine": newMemoryTier(t,
				"/x")}
		}
		dir := t.TempDir()
		ns = append(ns, start(0, t.TempDir(), own()), start(1, dir, nil))
		ready(t, ns...)
		leader, _ := leaderOf(t, ns)
		awaitSettings(t, leader)
		change := RouteChange{Set: []Route{{Prefix: "/x", Tier: "mine"}}}
		if _, err := ns[0].ChangeRoutes(t.Context(), change); !errors.Is(err,
			tiers.ErrBadArguments) && !errors.Is(err, tiers.ErrUnavailable) ||
			!strings.Contains(err.Error(), ErrNoTier.Error()) {
			t.Fatalf("ChangeRoutes while a member lacks the tier = %v, want ErrNoTier", err)
		}
		if err := ns[1].Close(); err != nil {
			t.Fatal(err)
		}
		ns[1] = start(1, dir, own())
		ready(t, ns...)
		e := &eventCounter{path: "/x"}
		if err := ns[0].Tier().AddWatch("/x", tiers.ScopePersistent, e); err != nil {
			t.Fatal(err)
		}
		do(t, ns[0].Tier(), 0, create("/x", tiers.Persistent))
		change.Hide = true
		plan := changeRoutes(t, ns[1], change)
		if len(plan.Effects) != 1 || plan.Effects[0].To != "mine" ||
			plan.Effects[0].From != TierStrong {
			t.Errorf("effects = %+v, want one change from strong to mine", plan.Effects)
		}
		for _, n := range ns {
			until(t, "the member has the new route", func() bool {
				return n.Tier().Contract("/x").Tier == "mine"
			})
		}
		if count := e.count.Load(); count != 2 { // the creation and the route change
			t.Errorf("watcher received %d events, want 2", count)
		}
		do(t, ns[0].Tier(), 0, tiers.Op{Kind: tiers.OpSetData, Path: "/x",
			Version: tiers.AnyVersion})
		if count := e.count.Load(); count != 3 {
			t.Errorf("watcher received %d events after a write in the new tier, want 3", count)
		}
	})
}
