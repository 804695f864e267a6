package coord

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/tiers"
)

var lockless = []Route{{Prefix: "/locks", Tier: TierEventual},
	{Prefix: "/services", Tier: TierEventual}}

// refused opens a member that must not start, as its routes differ.
func refused(t *testing.T, cfg Config, says string) {
	t.Helper()
	cfg.Logger = testLogger(cfg.Name)
	n, err := Open(t.Context(), cfg)
	if err == nil {
		_ = n.Close()
	}
	var routes *RoutesError
	if !errors.As(err, &routes) || !strings.Contains(err.Error(), says) {
		t.Errorf("member %s: %v, want a RoutesError with %q", cfg.Name, err, says)
	}
}

// decidedBy waits until the cluster has decided its settings.
func decidedBy(t *testing.T, n *Node) {
	t.Helper()
	if n.member().strong.Level() == 0 {
		if err := n.member().strong.RaiseLevel(1); err != nil {
			t.Fatal(err)
		}
	}
	until(t, "the settings are decided", func() bool { return n.Settings().Revision > 0 })
}

func TestJoinWithOtherRoutes(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testJoinWithOtherRoutes)
}

func testJoinWithOtherRoutes(t *testing.T, w *world) {
	first := w.node(Config{Name: "one", Dir: t.TempDir(), Tick: time.Second})
	ready(t, first)
	join := []string{first.Addr().String()}
	dir := filepath.Join(t.TempDir(), "data")
	odd := Config{Name: "two", Dir: dir, Bind: "10.0.0.2:7400", Network: w.network.Host("10.0.0.2"),
		Join: join, Routes: lockless}
	refused(t, odd, "/locks is eventual for this member and strong in its cluster, as member one says")
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("a member that was refused has left something: %v", err)
	}
	decidedBy(t, first)
	refused(t, odd, "as member one says")

	// Where only the reading differs, or a tick, the cluster's counts.
	odd.Routes, odd.Tick = []Route{{Prefix: "/services", Tier: TierEventual},
		{Prefix: "/locks", Tier: TierReadonly}}, 3*time.Second
	second := openNode(t, odd)
	ready(t, second)
	s := second.Settings()
	if s.Tick != time.Second || !slices.Equal(s.Routes, first.Settings().Routes) ||
		s.Since.IsZero() {
		t.Errorf("it runs with %+v", s)
	}
	if c := second.Tier().Contract("/locks/x"); !c.Linearizable {
		t.Errorf("its contract for /locks is %+v", c)
	}
}

// A member without the others still knows the routes of its cluster.
func TestRestartWithOtherRoutes(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testRestartWithOtherRoutes)
}

func testRestartWithOtherRoutes(t *testing.T, w *world) {
	ns := w.nodesAt(3)
	leader, _ := leaderOf(t, ns)
	decidedBy(t, leader)
	n := ns[0]
	until(t, "the settings are noted", func() bool {
		b, err := os.ReadFile(filepath.Join(n.member().cfg.Dir, datadir.ClusterFile))
		return err == nil && strings.Contains(string(b), `"revision": 1`)
	})
	for _, n := range ns {
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	cfg := n.member().cfg
	cfg.Routes, cfg.Tick, cfg.MinSessionTimeout, cfg.MaxSessionTimeout = lockless, 0, 0, 0
	refused(t, cfg, "according to its data directory")
	cfg.Routes = nil
	if s := openNode(t, cfg).Settings(); s.Revision != 1 || s.Tick != 500*time.Millisecond {
		t.Errorf("it runs with %+v", s)
	}
}

// A cluster that has decided nothing yet, as one of release 0.1.0, goes on with the routes that it
// had.
func TestRestartWithOtherRoutesAtTheFirstLevel(t *testing.T) {
	cfg := Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0", Routes: lockless,
		releaseOverride: &membership.Release{Version: "0.1.1"}}
	n := openNode(t, cfg)
	ready(t, n)
	until(t, "the routes are noted", func() bool {
		b, err := os.ReadFile(filepath.Join(cfg.Dir, datadir.ClusterFile))
		return err == nil && strings.Contains(string(b), `"/locks"`)
	})
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.Routes = []Route{{Prefix: "/", Tier: TierStrong}}
	refused(t, cfg, "according to its data directory")
	cfg.Routes = nil
	n = openNode(t, cfg)
	if c := n.Tier().Contract("/locks"); c.Tier != TierEventual {
		t.Errorf("/locks is %s", c.Tier)
	}
	ready(t, n)
	decidedBy(t, n)
	routes := n.member().agreement.Current().Routes
	if r := routing.Lookup(routes, "/locks"); r.Tier != TierEventual {
		t.Errorf("decided: %v", r)
	}
}

// Members that form a cluster take what one of them was told; those that were told different things
// form none, until they agree.
func TestFormWithOtherRoutes(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testFormWithOtherRoutes)
}

func testFormWithOtherRoutes(t *testing.T, w *world) {
	a := w.node(Config{Name: "a", Dir: t.TempDir(), BootstrapExpect: 3, Routes: lockless})
	join := []string{a.Addr().String()}
	b := w.node(Config{Name: "b", Dir: t.TempDir(), BootstrapExpect: 3, Join: join})
	if c := b.Tier().Contract("/locks"); c.Tier != TierEventual {
		t.Errorf("a member that was told nothing has %s for /locks", c.Tier)
	}
	odd := Config{Name: "c", Dir: t.TempDir(), BootstrapExpect: 3, Join: join,
		Routes: []Route{{Prefix: "/services", Tier: TierEventual}}}
	c := w.node(odd)
	for _, n := range []*Node{a, c} {
		until(t, "it says what differs", func() bool {
			err := n.ReadyErr()
			return err != nil && strings.Contains(err.Error(), "/locks is eventual for member a and strong for member c")
		})
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	odd.Routes = lockless
	ns := []*Node{a, b, w.node(odd)}
	ready(t, ns...)
	leader, _ := leaderOf(t, ns)
	decidedBy(t, leader)
	for _, n := range ns {
		until(t, "it has what was decided", func() bool { return n.Settings().Revision == 1 })
		routes := n.member().agreement.Current().Routes
		if r := routing.Lookup(routes, "/locks"); r.Tier != TierEventual {
			t.Errorf("%s has %v", n.Name(), r)
		}
	}
}

// A member that finds its cluster only after its start is refused, too, and shows nothing.
func TestOtherRoutesAreFoundLate(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testOtherRoutesAreFoundLate)
}

func testOtherRoutesAreFoundLate(t *testing.T, w *world) {
	const late = "10.0.0.9"
	odd := w.node(Config{Name: "odd", Dir: t.TempDir(), Join: []string{late + ":7400"},
		Routes: lockless})
	one := w.open(Config{Name: "one", Dir: t.TempDir()}, late)
	ready(t, one)
	var routes *RoutesError
	if err := odd.Ready(t.Context()); !errors.As(err, &routes) {
		t.Errorf("it is ready: %v", err)
	}
	if _, err := odd.Tier().Read(t.Context(), tiers.Query{Path: "/locks",
		Want: tiers.WantStat}); !errors.As(err, &routes) {
		t.Errorf("it shows /locks: %v", err)
	}
	if servers := one.member().strong.Servers(); len(servers) != 1 {
		t.Errorf("it was taken in: %v", servers)
	}
}

// Timeouts of sessions change once all members are told the same new ones.
func TestTimeoutsChange(t *testing.T) {
	cfg := Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0", Tick: time.Second}
	n := openNode(t, cfg)
	ready(t, n)
	decidedBy(t, n)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.Tick = 500 * time.Millisecond
	n = openNode(t, cfg)
	until(t, "the new tick counts", func() bool { return n.Settings().Tick == cfg.Tick })
	lease, err := n.Sessions().Open(t.Context(), time.Millisecond, func(error) {})
	if err != nil || lease.Timeout != time.Second {
		t.Errorf("a session of %v, %v", lease.Timeout, err)
	}
}
