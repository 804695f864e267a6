package coord

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

const previousLevel = int(strong.NewestLevel) - 1

// previousRelease returns a release that lacks the newest feature level.
func previousRelease() *membership.Release {
	r := membership.CurrentRelease()
	r.Version, r.Newest = "previous", strong.Level(previousLevel)
	return &r
}

// savedLevel returns the feature level in a data directory.
func savedLevel(t *testing.T, dir string) int {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, datadir.MetaFile))
	failOnError(t, err)
	var meta datadir.Meta
	failOnError(t, json.Unmarshal(b, &meta))
	return int(meta.Level)
}

// A cluster stays at the level of its oldest member until that member runs a newer version and an
// operator calls Upgrade.
func TestUpgradeWaitsForOldMember(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		join := []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}
		dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
		one := w.mustStartRelease(nil, "one", "10.0.0.1", dirs[0], 3, join...)
		two := w.mustStartRelease(nil, "two", "10.0.0.2", dirs[1], 3, join...)
		three := w.mustStartRelease(previousRelease(), "three", "10.0.0.3", dirs[2], 3, join...)
		ready(t, one, two, three)
		refused := func(want string) {
			t.Helper()
			for _, n := range []*Node{one, two} {
				u, err := n.Upgrade(t.Context())
				if !errors.Is(err, ErrCantFollow) || u.Level != previousLevel ||
					u.Newest != int(strong.NewestLevel) || len(u.Waits) != 1 ||
					!strings.Contains(u.Waits[0], want) {
					t.Errorf("Upgrade at %s = %+v, %v, want ErrCantFollow with %q",
						n.Name(), u, err, want)
				}
			}
		}
		refused("three runs version previous")
		if err := three.Close(); err != nil {
			t.Fatal(err)
		}
		until(t, "three is unreachable", func() bool {
			return one.member().roster.Members()[1].State != membership.StateAlive &&
				two.member().roster.Members()[1].State != membership.StateAlive
		})
		refused("three is unreachable and last ran version previous")
		if got := savedLevel(t, dirs[0]); got != previousLevel {
			t.Errorf("saved level before the upgrade = %d, want %d", got, previousLevel)
		}
		three = w.mustStartRelease(nil, "three", "10.0.0.3", dirs[2], 3, join...)
		agent := openNode(t, Config{Role: Agent, Join: join, Network: w.net.Host("10.0.1.1")})
		ready(t, three, agent)
		before := agent.Stats().Reconnects
		for _, n := range []*Node{one, two, three} { // the leader decides, whichever member is called
			until(t, "all members support the new level", func() bool {
				return len(n.Outlook().Waits) == 0
			})
		}
		for _, n := range []*Node{three, one} { // the second Upgrade is a no-op
			if u, err := n.Upgrade(t.Context()); err != nil || u.Level != int(strong.NewestLevel) ||
				len(u.Waits) > 0 {
				t.Errorf("Upgrade at %s = %+v, %v, want the newest level", n.Name(), u, err)
			}
		}
		for i, n := range []*Node{one, two, three} {
			until(t, "the data directory has the new level", func() bool {
				return savedLevel(t, dirs[i]) == int(strong.NewestLevel)
			})
			if n.Status().Upgrade.Level != int(strong.NewestLevel) {
				t.Errorf("Status().Upgrade = %+v, want the newest level", n.Status().Upgrade)
			}
		}
		do(t, agent.Tier(), 0, create("/after", tiers.Persistent))
		if n := agent.Stats().Reconnects - before; n > 0 {
			t.Errorf("the agent reconnected %d times, want 0", n)
		}
		if err := two.Close(); err != nil {
			t.Fatal(err)
		}
		ready(t, w.mustStartRelease(nil, "two", "10.0.0.2", dirs[1], 3, join...)) // the upgraded directory reopens
	})
}

// A member that has been unreachable since the others started may run any version.
func TestUpgradeWaitsForUnreachableMember(t *testing.T) {
	t.Parallel()
	withNetwork(t, 2, func(t *testing.T, w *testNetwork) {
		join := []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}
		dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
		var ns []*Node
		for i, name := range []string{"one", "two", "three"} {
			ns = append(ns, w.mustStartRelease(previousRelease(), name, join[i][:8], dirs[i], 3,
				join...))
		}
		ready(t, ns...)
		for _, n := range ns {
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
		one := w.mustStartRelease(nil, "one", "10.0.0.1", dirs[0], 3, join...)
		two := w.mustStartRelease(nil, "two", "10.0.0.2", dirs[1], 3, join...)
		ready(t, one, two)
		until(t, "only the stopped member blocks the upgrade", func() bool {
			return len(one.Outlook().Waits) == 1
		})
		if u, err := one.Upgrade(t.Context()); !errors.Is(err, ErrCantFollow) ||
			!strings.Contains(u.Waits[0], "three is unreachable and its version is unknown") {
			t.Fatalf("Upgrade = %+v, %v, want ErrCantFollow that names member three", u, err)
		}
		if err := one.ChangeMember(t.Context(), "three", RemoveMember, true); err != nil {
			t.Fatal(err)
		}
		until(t, "no member blocks the upgrade", func() bool { return len(one.Outlook().Waits) == 0 })
		if u, err := one.Upgrade(t.Context()); err != nil || u.Level != int(strong.NewestLevel) {
			t.Errorf("Upgrade = %+v, %v, want the newest level", u, err)
		}
	})
}

// A new cluster starts at the highest feature level that all its members support. An older member
// is rejected, and its directory stays usable.
func TestMemberBelowClusterFeatureLevelIsRejected(t *testing.T) {
	t.Parallel()
	withNetwork(t, 3, func(t *testing.T, w *testNetwork) {
		dir := t.TempDir()
		// Start the old member first, so that Open cannot reject it.
		old := w.mustStartRelease(previousRelease(), "old", "10.0.0.2", dir, 1, "10.0.0.1:7400")
		first := w.mustStartRelease(nil, "one", "10.0.0.1", t.TempDir(), 1)
		ready(t, first)
		if u := first.Outlook(); u.Level != int(strong.NewestLevel) || len(u.Waits) > 0 {
			t.Fatalf("Outlook() of a new cluster = %+v, want the newest level", u)
		}
		until(t, "the leader reports why it rejects the old member", func() bool {
			return strings.Contains(strings.Join(first.member().greeter.Rejections.List(true), ";"),
				fmt.Sprint("version previous, which supports feature levels up to ", previousLevel))
		})
		if ss := first.member().strong.Servers(); len(ss) != 1 {
			t.Errorf("Raft servers = %+v, want only the first member", ss)
		}
		if err := old.Close(); err != nil {
			t.Fatal(err)
		}
		ready(t, w.mustStartRelease(nil, "old", "10.0.0.2", dir, 1, "10.0.0.1:7400"))

		future := &membership.Release{
			Version: "9.0.0", Newest: strong.NewestLevel, Level: strong.NewestLevel + 1,
			Oldest: strong.OldestLevel,
		}
		later := w.mustStartRelease(future, "later", "10.0.0.3", t.TempDir(), 1)
		ready(t, later)
		dir = filepath.Join(t.TempDir(), "data")
		_, err := w.startRelease(nil, "new", "10.0.0.4", dir, 1, "10.0.0.3:7400")
		if _, made := os.Stat(dir); !errors.Is(err, ErrOldProgram) ||
			!strings.Contains(err.Error(), "9.0.0") || !errors.Is(made, fs.ErrNotExist) {
			t.Errorf("Open = %v, Stat of its directory = %v, want ErrOldProgram that names 9.0.0, and no directory",
				err, made)
		}
	})
}

func TestAutoUpgradeRaisesFeatureLevel(t *testing.T) {
	t.Parallel()
	withNetwork(t, 4, func(t *testing.T, w *testNetwork) {
		dir := t.TempDir()
		n := w.mustStartRelease(previousRelease(), "one", "10.0.0.1", dir, 1)
		ready(t, n)
		do(t, n.Tier(), 0, create("/before", tiers.Persistent))
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n, err := Open(t.Context(), Config{Name: "one", Dir: dir, Bind: "10.0.0.1:7400",
			Network: w.net.Host("10.0.0.1"), Logger: testLogger("one"), AutoUpgrade: true})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		ready(t, n)
		if u := n.Outlook(); u.Level != previousLevel {
			t.Errorf("Outlook() after Open = %+v, want level %d", u, previousLevel)
		}
		<-time.After(2 * membership.UpgradeInterval)
		if u := n.Outlook(); u.Level != int(strong.NewestLevel) {
			t.Errorf("Outlook() = %+v, want the newest level", u)
		}
	})
}
