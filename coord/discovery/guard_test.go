package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/tiers"
)

// formatSet lists the instances that receive requests. Unreachable ones have the suffix "!".
func formatSet(s *discovery.Set) string {
	var all []string
	for i := range s.All() {
		switch {
		case i.State == discovery.Unreachable:
			all = append(all, i.ID+"!")
		case i.State.TakesCalls():
			all = append(all, i.ID)
		}
	}
	return strings.Join(all, " ")
}

// wantSet checks the watcher's instances, in the notation of formatSet, and the rule in effect.
func wantSet(t *testing.T, w *discovery.Watcher, rule discovery.Rule, all string) {
	t.Helper()
	synctest.Wait()
	s := w.Set()
	live := rule == discovery.Live
	if got := formatSet(s); got != all || s.Rule() != rule || (s.Err() == nil) != live ||
		s.Since().IsZero() != live {
		t.Errorf("set = %q, rule %v since %v, error %v; want %q, rule %v",
			got, s.Rule(), s.Since(), s.Err(), all, rule)
	}
}

// put registers instances as ZooKeeper clients do, each in its own session.
func (c *cluster) put(names ...string) {
	for _, name := range names {
		id := tiers.SessionID(1<<40 + c.foreignSessions.Add(1))
		c.submit(id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: 100 * time.Hour})
		if err := servicedir.Create(c.t.Context(), c, service); err != nil {
			c.t.Fatal(err)
		}
		c.submit(id, tiers.Op{Kind: tiers.OpCreate, Path: service + "/" + name,
			Data: []byte("data"), Mode: tiers.Ephemeral, ACL: tiers.OpenACL})
	}
}

// expire expires the session of an instance that put has registered.
func (c *cluster) expire(name string) {
	v, err := c.Read(c.t.Context(), tiers.Query{Path: service + "/" + name})
	if err != nil {
		c.t.Fatal(err)
	}
	c.submit(v.Stat.EphemeralOwner, tiers.Op{Kind: tiers.OpCloseSession, Expired: true})
}

// submit bypasses the session table.
func (c *cluster) submit(id tiers.SessionID, op tiers.Op) {
	if _, err := tiers.Do(c.t.Context(), c, tiers.Txn{Session: id, Ops: []tiers.Op{op}}); err != nil {
		c.t.Fatal(err)
	}
}

// lossUnawareTier does not track losses, like a custom tier.
type lossUnawareTier struct{ tiers.Tier }

func (l lossUnawareTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Want == tiers.WantLosses {
		return tiers.View{}, tiers.ErrBadArguments
	}
	return l.Tier.Read(ctx, q)
}

// The watcher cannot distinguish a deliberate removal from a session expiry, so it keeps the last
// instance as a fallback until Remove is called.
func TestRemovedInstanceIsRetainedIfMemberCannotReportCause(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("a")
		node := tierReader{lossUnawareTier{c}}
		w, err := discovery.Follow(t.Context(), node, service)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		c.remove("a")
		advance(time.Minute)
		wantSet(t, w, discovery.KeptLost, "a!")
		if err := discovery.Remove(t.Context(), node, service, "a"); err != nil {
			t.Error(err)
		}
		wantSet(t, w, discovery.Live, "")
	})
}

func TestNewRegistrationReplacesExpiredInstanceAtSameAddress(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("a:1")
		w := c.watch(t)
		defer w.Close()
		c.expire("a:1")
		wantSet(t, w, discovery.KeptLost, "a:1!")
		c.create(0, "restarted", `{"addr":"a:1","state":"starting"}`, tiers.Persistent)
		wantSet(t, w, discovery.Live, "")
	})
}

func TestFailClosedServiceRetainsNoInstances(t *testing.T) {
	withSettings(t, func(t *testing.T, f *settingsFixture) {
		f.put("a")
		var partitioned atomic.Bool
		file := filepath.Join(t.TempDir(), "api.json")
		w, err := discovery.Follow(t.Context(), quorumReportingMember{f.member(), &partitioned},
			service,
			discovery.RememberIn(file))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if err := discovery.SetFailClosed(t.Context(), f.operator, service, true); err != nil {
			t.Fatal(err)
		}
		wantSet(t, w, discovery.Live, "a")
		if saved, err := os.ReadFile(file); err != nil || strings.Contains(string(saved), `"a"`) {
			t.Errorf("saved instances = %s, %v, want a file without instance a", saved, err)
		}
		partitioned.Store(true)
		advance(2 * time.Second)
		wantSet(t, w, discovery.KeptCut, "")
		wantInstances(t, w, "")
		partitioned.Store(false)
		advance(2 * time.Second)
		wantSet(t, w, discovery.Live, "a")
		f.expire("a")
		wantSet(t, w, discovery.Live, "")
	})
}

// keepLost returns a watcher with the option KeepLost.
func (c *cluster) keepLost(t *testing.T, fraction float64) *discovery.Watcher {
	t.Helper()
	w, err := discovery.Follow(t.Context(), c.member(), service, discovery.KeepLost(fraction))
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestLargeServiceUsesExpiredInstancesOnlyAsLastResort(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const size = 1000
		c.put("last")
		for n := range size {
			c.put(fmt.Sprint("i", n))
		}
		w := c.watch(t)
		defer w.Close()
		for n := range size {
			c.expire(fmt.Sprint("i", n))
		}
		wantSet(t, w, discovery.Live, "last")
		advance(time.Minute)
		c.expire("last")
		wantSet(t, w, discovery.KeptLost, "last!")
	})
}

func TestKeepLostRetainsInstancesWhenMostExpireTogether(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("a", "b", "c", "d", "e")
		w := c.keepLost(t, 0.5)
		defer w.Close()
		c.expire("a")
		wantSet(t, w, discovery.Live, "b c d e")
		advance(time.Minute)
		c.expire("b")
		c.expire("c")
		wantSet(t, w, discovery.Live, "d e") // losing half is not a mass loss
		c.expire("d")
		wantSet(t, w, discovery.KeptLost, "b! c! d! e")
		wantInstances(t, w, "e") // Instances omits retained instances
		if got := pickedIDs(t, w.Set()); !slices.Equal(got, []string{"b", "c", "d", "e"}) {
			t.Errorf("picked instances = %v, want [b c d e]", got)
		}
		c.put("b")
		wantSet(t, w, discovery.Live, "b e")
		advance(time.Hour)
		wantSet(t, w, discovery.Live, "b e")

		// If no instance remains, the last ones are retained indefinitely.
		c.expire("b")
		advance(time.Minute)
		c.expire("e")
		wantSet(t, w, discovery.KeptLost, "e!")
		advance(24 * time.Hour)
		wantSet(t, w, discovery.KeptLost, "e!")
		c.put("f")
		wantSet(t, w, discovery.Live, "f")
	})
}

// pickedIDs returns the sorted, distinct IDs from 100 calls of Pick.
func pickedIDs(t *testing.T, s *discovery.Set) (ids []string) {
	for range 100 {
		i, err := s.Pick()
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, i.ID)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func TestKeepLostDropsInstancesAfterTenMinutesWhileOthersAreLive(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("a", "b", "c", "d")
		w := c.keepLost(t, 0.5)
		defer w.Close()
		for _, name := range []string{"a", "b", "c"} {
			c.expire(name)
		}
		wantSet(t, w, discovery.KeptLost, "a! b! c! d")
		advance(9 * time.Minute)
		wantSet(t, w, discovery.KeptLost, "a! b! c! d")
		advance(2 * time.Minute)
		wantSet(t, w, discovery.Live, "d")
	})
}

func TestKeepLostSetsMassLossThreshold(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("a", "b", "c", "d", "e")
		var ws []*discovery.Watcher
		for _, fraction := range []float64{0.2, 1} {
			w := c.keepLost(t, fraction)
			defer w.Close()
			ws = append(ws, w)
		}
		c.expire("a")
		c.expire("b")
		wantSet(t, ws[0], discovery.KeptLost, "a! b! c d e")
		wantSet(t, ws[1], discovery.Live, "c d e")
	})
}

func TestUnregisteredInstancesAreNeverRetained(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var all []*discovery.Registration
		for n := range 6 {
			all = append(all, m.register(t, discovery.Instance{ID: fmt.Sprint(n)}))
		}
		wantSet(t, w, discovery.Live, "0 1 2 3 4 5")
		for _, r := range all {
			unregister(t, r)
		}
		wantSet(t, w, discovery.Live, "")
		if i, err := w.Pick(); !errors.Is(err, discovery.ErrNoInstance) {
			t.Errorf("Pick() = %v, %v, want ErrNoInstance", i, err)
		}
	})
}

// quorumReportingMember is a member whose loss of quorum the test controls.
type quorumReportingMember struct {
	*member
	quorumLost *atomic.Bool
}

func (a quorumReportingMember) Alone() bool { return a.quorumLost.Load() }

func TestPartitionedWatcherKeepsInstances(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("a", "b", "c", "d", "e", "f")
		var quorumLost atomic.Bool
		w, err := discovery.Follow(t.Context(), quorumReportingMember{c.member(), &quorumLost}, service)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		c.SetUnavailable(fmt.Errorf("%w: no majority", tiers.ErrUnavailable))
		advance(10 * time.Second)
		wantSet(t, w, discovery.KeptCut, "a b c d e f")
		if !errors.Is(w.Set().Err(), tiers.ErrUnavailable) || w.Err() == nil {
			t.Errorf("Set().Err() = %v, Err() = %v, want ErrUnavailable and an error",
				w.Set().Err(), w.Err())
		}
		c.SetUnavailable(nil)
		advance(10 * time.Second)
		wantSet(t, w, discovery.Live, "a b c d e f")

		// On a tier that works without a quorum, removals still apply, and so does the last resort.
		quorumLost.Store(true)
		advance(10 * time.Second)
		c.expire("a")
		wantSet(t, w, discovery.KeptCut, "b c d e f")
		for _, name := range []string{"b", "c", "d", "e"} {
			c.expire(name)
		}
		wantSet(t, w, discovery.KeptCut, "f")
		c.expire("f")
		wantSet(t, w, discovery.KeptCut, "a! b! c! d! e! f!")
		quorumLost.Store(false)
		advance(10 * time.Second)
		wantSet(t, w, discovery.KeptLost, "a! b! c! d! e! f!")
	})
}

func TestChangesReportsAdditionsUpdatesAndRemovals(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("a", "b")
		w := c.watch(t)
		defer w.Close()
		var changes []string
		done := make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer close(done)
			for change := range w.Changes(ctx) {
				for kind, list := range map[string][]*discovery.Instance{
					"+": change.Added, "~": change.Updated, "-": change.Removed,
				} {
					for _, i := range list {
						changes = append(changes, kind+i.ID+fmt.Sprint(change.Set.Len()))
					}
				}
			}
		}()
		step := func(want string) {
			t.Helper()
			synctest.Wait()
			slices.Sort(changes)
			if got := strings.Join(changes, " "); got != want {
				t.Errorf("changes = %q, want %q", got, want)
			}
			changes = nil
		}
		step("+a2 +b2")
		c.put("c")
		step("+c3")
		c.do(0, tiers.Op{Kind: tiers.OpSetData, Path: service + "/b", Version: tiers.AnyVersion,
			Data: []byte(`{"addr":"b:1"}`)})
		step("~b3")
		c.remove("a")
		step("-a2")
		cancel()
		<-done
		for range w.Changes(t.Context()) {
			w.Close() // terminates the loop
		}
	})
}
