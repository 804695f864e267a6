package coord

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// as starts a member that pretends to be of another release; nil: it does not.
func (w *world) as(
	r *membership.Release, name, ip, dir string, expect int, join ...string,
) (*Node, error) {
	w.t.Helper()
	n, err := Open(w.t.Context(), Config{
		Name: name, Dir: dir, Bind: ip + ":7400", Join: join, BootstrapExpect: expect,
		Network: w.network.Host(ip),
		Logger:  testLogger(name + "@" + ip), releaseOverride: r,
	})
	if err == nil {
		w.t.Cleanup(func() { n.Close() })
	}
	return n, err
}

// mustAs is as for a member that has to start.
func (w *world) mustAs(
	r *membership.Release, name, ip, dir string, expect int, join ...string,
) *Node {
	w.t.Helper()
	n, err := w.as(r, name, ip, dir, expect, join...)
	if err != nil {
		w.t.Fatal(err)
	}
	return n
}

// A cluster with a member of 0.1.0 stays at level 0, until that member runs a newer program and an
// operator says so.
func TestUpgrade(t *testing.T) {
	inWorld(t, 1, func(t *testing.T, w *world) {
		join := []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}
		dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
		one := w.mustAs(nil, "one", "10.0.0.1", dirs[0], 3, join...)
		two := w.mustAs(nil, "two", "10.0.0.2", dirs[1], 3, join...)
		three := w.mustAs(&membership.Release{}, "three", "10.0.0.3", dirs[2], 3, join...)
		ready(t, one, two, three)
		refused := func(want string) {
			t.Helper()
			for _, n := range []*Node{one, two} {
				u, err := n.Upgrade(t.Context())
				if !errors.Is(err, ErrCantFollow) || u.Level != 0 ||
					u.Newest != int(strong.NewestLevel) || len(u.Waits) != 1 ||
					!strings.Contains(u.Waits[0], want) {
					t.Errorf("%s: %+v, %v; want %q", n.Name(), u, err, want)
				}
			}
		}
		refused("three runs version 0.1.0")
		if err := three.Close(); err != nil {
			t.Fatal(err)
		}
		until(t, "three is unreachable", func() bool {
			return one.member().roster.Members()[1].State != membership.StateAlive &&
				two.member().roster.Members()[1].State != membership.StateAlive
		})
		refused("three is unreachable and last ran version 0.1.0")
		if c := one.Tier().Contract(tiers.OwnPath); c.Tier != TierStrong {
			t.Errorf("%s is %s at level 0", tiers.OwnPath, c.Tier)
		}
		if b, err := os.ReadFile(filepath.Join(dirs[0], datadir.MetaFile)); err != nil ||
			!strings.Contains(string(b), `"format": 1`) {
			t.Errorf("before: %s, %v", b, err)
		}
		three = w.mustAs(nil, "three", "10.0.0.3", dirs[2], 3, join...)
		agent := openNode(t, Config{Role: Agent, Join: join, Network: w.network.Host("10.0.1.1")})
		ready(t, three, agent)
		before := agent.Stats().Reconnects
		for _, n := range []*Node{three, one} { // the second time there is nothing to do
			until(t, "all can follow", func() bool { return len(n.Outlook().Waits) == 0 })
			if u, err := n.Upgrade(t.Context()); err != nil || u.Level != int(strong.NewestLevel) ||
				len(u.Waits) > 0 {
				t.Errorf("%s: %+v, %v", n.Name(), u, err)
			}
		}
		for i, n := range []*Node{one, two, three} {
			until(t, "the directory says so", func() bool {
				b, err := os.ReadFile(filepath.Join(dirs[i], datadir.MetaFile))
				return err == nil && strings.Contains(string(b), `"format": 2`)
			})
			if n.Status().Upgrade.Level != int(strong.NewestLevel) {
				t.Errorf("%+v", n.Status().Upgrade)
			}
			until(t, "its own znodes are read locally", func() bool {
				return n.Tier().Contract(tiers.OwnPath+"/a").Tier == TierReadonly
			})
			if got := n.Settings().Routes; slices.ContainsFunc(got, func(r Route) bool {
				return r.Prefix == tiers.OwnPath
			}) {
				t.Errorf("routes %v", got)
			}
		}
		until(t, "an agent hears of it", func() bool {
			return agent.Tier().Contract(tiers.OwnPath).Tier == TierReadonly
		})
		if n := agent.Stats().Reconnects - before; n > 0 {
			t.Errorf("the agent had to connect again, %d times", n)
		}
		if err := two.Close(); err != nil {
			t.Fatal(err)
		}
		ready(t, w.mustAs(nil, "two", "10.0.0.2", dirs[1], 3, join...)) // its directory is known
	})
}

// A member that was never heard of since the start of the others may be of any version.
func TestUpgradeWaitsForWhoIsAway(t *testing.T) {
	inWorld(t, 2, func(t *testing.T, w *world) {
		join := []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}
		dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
		var ns []*Node
		for i, name := range []string{"one", "two", "three"} {
			ns = append(ns, w.mustAs(&membership.Release{}, name, join[i][:8], dirs[i], 3, join...))
		}
		ready(t, ns...)
		for _, n := range ns {
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
		one := w.mustAs(nil, "one", "10.0.0.1", dirs[0], 3, join...)
		two := w.mustAs(nil, "two", "10.0.0.2", dirs[1], 3, join...)
		ready(t, one, two)
		until(t, "the two know each other", func() bool { return len(one.Outlook().Waits) == 1 })
		if u, err := one.Upgrade(t.Context()); !errors.Is(err, ErrCantFollow) ||
			!strings.Contains(u.Waits[0], "three is unreachable and its version is unknown") {
			t.Fatalf("%+v, %v", u, err)
		}
		if err := one.ChangeMember(t.Context(), "three", RemoveMember, true); err != nil {
			t.Fatal(err)
		}
		until(t, "nobody is waited for", func() bool { return len(one.Outlook().Waits) == 0 })
		if u, err := one.Upgrade(t.Context()); err != nil || u.Level != int(strong.NewestLevel) {
			t.Errorf("%+v, %v", u, err)
		}
	})
}

// A new cluster begins where all its members can follow; who can't follow is not taken in, and
// keeps what it has.
func TestOldProgramsStayOutside(t *testing.T) {
	inWorld(t, 3, func(t *testing.T, w *world) {
		dir := t.TempDir()
		// before it could be told at its start
		old := w.mustAs(&membership.Release{}, "old", "10.0.0.2", dir, 1, "10.0.0.1:7400")
		first := w.mustAs(nil, "one", "10.0.0.1", t.TempDir(), 1)
		ready(t, first)
		if u := first.Outlook(); u.Level != int(strong.NewestLevel) || len(u.Waits) > 0 {
			t.Fatalf("a new cluster: %+v", u)
		}
		until(t, "the leader says why it is not taken in", func() bool {
			return strings.Contains(strings.Join(first.member().greeter.Rejections.List(true), ";"),
				"version 0.1.0, which supports feature levels up to 0")
		})
		if ss := first.member().strong.Servers(); len(ss) != 1 {
			t.Errorf("%+v", ss)
		}
		if err := old.Close(); err != nil {
			t.Fatal(err)
		}
		ready(t, w.mustAs(nil, "old", "10.0.0.2", dir, 1, "10.0.0.1:7400"))

		future := &membership.Release{Version: "9.0.0", Newest: strong.NewestLevel, Level: 9}
		later := w.mustAs(future, "later", "10.0.0.3", t.TempDir(), 1)
		ready(t, later)
		dir = filepath.Join(t.TempDir(), "data")
		_, err := w.as(nil, "new", "10.0.0.4", dir, 1, "10.0.0.3:7400")
		if _, made := os.Stat(dir); !errors.Is(err, ErrOldProgram) ||
			!strings.Contains(err.Error(), "9.0.0") || !errors.Is(made, fs.ErrNotExist) {
			t.Errorf("%v; its directory: %v", err, made)
		}
	})
}

func TestAutoUpgrade(t *testing.T) {
	inWorld(t, 4, func(t *testing.T, w *world) {
		dir := t.TempDir()
		n := w.mustAs(&membership.Release{}, "one", "10.0.0.1", dir, 1)
		ready(t, n)
		do(t, n.Tier(), 0, create("/before", tiers.Persistent))
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n, err := Open(t.Context(), Config{Name: "one", Dir: dir, Bind: "10.0.0.1:7400",
			Network: w.network.Host("10.0.0.1"), Logger: testLogger("one"), AutoUpgrade: true})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		ready(t, n)
		if u := n.Outlook(); u.Level != 0 {
			t.Errorf("at the start: %+v", u)
		}
		<-time.After(2 * membership.UpgradeInterval)
		if u := n.Outlook(); u.Level != int(strong.NewestLevel) {
			t.Errorf("%+v", u)
		}
	})
}
