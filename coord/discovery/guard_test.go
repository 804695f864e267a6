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
	"github.com/strata-coord/strata/coord/internal/servicedir"
	"github.com/strata-coord/strata/tiers"
)

// show is what callers see: those that get calls, with a ! after those that are marked.
func show(s *discovery.Set) string {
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

// seen checks what callers see, and the rule that holds.
func seen(t *testing.T, w *discovery.Watcher, rule discovery.Rule, all string) {
	t.Helper()
	synctest.Wait()
	s := w.Set()
	live := rule == discovery.Live
	if got := show(s); got != all || s.Rule() != rule || (s.Err() == nil) != live ||
		s.Since().IsZero() != live {
		t.Errorf("callers see %q, %v since %v, %v; want %q, %v", got, s.Rule(), s.Since(), s.Err(),
			all, rule)
	}
}

// put registers instances as other clients do, each in a session of its own.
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

// lossUnawareTier does not track losses, like a member of release 0.2.0.
type lossUnawareTier struct{ tiers.Tier }

func (l lossUnawareTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Want == tiers.WantLosses {
		return tiers.View{}, tiers.ErrBadArguments
	}
	return l.Tier.Read(ctx, q)
}

func TestRemovalsAreUnexplainedOnLegacyMembers(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.put("a")
		node := tierReader{lossUnawareTier{c}}
		w, err := discovery.Follow(t.Context(), node, service)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		c.remove("a")
		pass(time.Minute)
		seen(t, w, discovery.KeptLost, "a!")
		if err := discovery.Remove(t.Context(), node, service, "a"); err != nil {
			t.Error(err)
		}
		seen(t, w, discovery.Live, "")
	})
}

func TestRegistrationSupersedesLossAtSameAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.put("a:1")
		w := c.watch(t)
		defer w.Close()
		c.expire("a:1")
		seen(t, w, discovery.KeptLost, "a:1!")
		c.create(0, "restarted", `{"addr":"a:1","state":"starting"}`, tiers.Persistent)
		seen(t, w, discovery.Live, "")
	})
}

func TestFailClosed(t *testing.T) {
	withSettings(t, func(t *testing.T, f *settingsFixture) {
		f.put("a")
		var partitioned atomic.Bool
		file := filepath.Join(t.TempDir(), "api.json")
		w, err := discovery.Follow(t.Context(), alone{f.member(), &partitioned}, service,
			discovery.RememberIn(file))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if err := discovery.SetFailClosed(t.Context(), f.operator, service, true); err != nil {
			t.Fatal(err)
		}
		seen(t, w, discovery.Live, "a")
		if saved, err := os.ReadFile(file); err != nil || strings.Contains(string(saved), `"a"`) {
			t.Errorf("saved instances: %s, %v", saved, err)
		}
		partitioned.Store(true)
		pass(2 * time.Second)
		seen(t, w, discovery.KeptCut, "")
		want(t, w, "")
		partitioned.Store(false)
		pass(2 * time.Second)
		seen(t, w, discovery.Live, "a")
		f.expire("a")
		seen(t, w, discovery.Live, "")
	})
}

func TestMostVanishAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.put("a", "b", "c", "d", "e")
		w := c.watch(t)
		defer w.Close()
		c.expire("a")
		seen(t, w, discovery.Live, "b c d e")
		pass(time.Minute)
		c.expire("b")
		c.expire("c")
		seen(t, w, discovery.Live, "d e") // half of them
		c.expire("d")
		seen(t, w, discovery.KeptLost, "b! c! d! e")
		want(t, w, "e") // what is registered is told as it is
		if got := calls(t, w.Set()); !slices.Equal(got, []string{"b", "c", "d", "e"}) {
			t.Errorf("calls go to %v", got)
		}
		c.put("b")
		seen(t, w, discovery.Live, "b e")
		pass(time.Hour)
		seen(t, w, discovery.Live, "b e")

		// With nobody left, the last ones stay for as long as it takes.
		c.expire("b")
		pass(time.Minute)
		c.expire("e")
		seen(t, w, discovery.KeptLost, "e!")
		pass(24 * time.Hour)
		seen(t, w, discovery.KeptLost, "e!")
		c.put("f")
		seen(t, w, discovery.Live, "f")
	})
}

// calls tells who gets calls.
func calls(t *testing.T, s *discovery.Set) (ids []string) {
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

// What really is gone does not stay beside what is there for ever.
func TestKeptForAWhile(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.put("a", "b", "c", "d")
		w := c.watch(t)
		defer w.Close()
		for _, name := range []string{"a", "b", "c"} {
			c.expire(name)
		}
		seen(t, w, discovery.KeptLost, "a! b! c! d")
		pass(9 * time.Minute)
		seen(t, w, discovery.KeptLost, "a! b! c! d")
		pass(2 * time.Minute)
		seen(t, w, discovery.Live, "d")
	})
}

func TestKeepLostOfAnotherPart(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.put("a", "b", "c", "d", "e")
		var ws []*discovery.Watcher
		for _, part := range []float64{0.2, 1} {
			w, err := discovery.Follow(t.Context(), c.member(), service, discovery.KeepLost(part))
			if err != nil {
				t.Fatal(err)
			}
			defer w.Close()
			ws = append(ws, w)
		}
		c.expire("a")
		c.expire("b")
		seen(t, ws[0], discovery.KeptLost, "a! b! c d e")
		seen(t, ws[1], discovery.Live, "c d e")
	})
}

// Who says that it goes is let go, however many do.
func TestGoingOnPurpose(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var all []*discovery.Registration
		for n := range 6 {
			all = append(all, m.register(t, discovery.Instance{ID: fmt.Sprint(n)}))
		}
		seen(t, w, discovery.Live, "0 1 2 3 4 5")
		for _, r := range all {
			unregister(t, r)
		}
		seen(t, w, discovery.Live, "")
		if i, err := w.Pick(); !errors.Is(err, discovery.ErrNoInstance) {
			t.Errorf("Pick = %v, %v", i, err)
		}
	})
}

// alone is a member that says whether it has a majority.
type alone struct {
	*member
	is *atomic.Bool
}

func (a alone) Alone() bool { return a.is.Load() }

func TestCutOff(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.put("a", "b", "c", "d", "e", "f")
		var cut atomic.Bool
		w, err := discovery.Follow(t.Context(), alone{c.member(), &cut}, service)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		c.SetUnavailable(fmt.Errorf("%w: no majority", tiers.ErrUnavailable))
		pass(10 * time.Second)
		seen(t, w, discovery.KeptCut, "a b c d e f")
		if !errors.Is(w.Set().Err(), tiers.ErrUnavailable) || w.Err() == nil {
			t.Errorf("why: %v, %v", w.Set().Err(), w.Err())
		}
		c.SetUnavailable(nil)
		pass(10 * time.Second)
		seen(t, w, discovery.Live, "a b c d e f")

		// A tier that works without a majority keeps what is far by itself.
		cut.Store(true)
		pass(10 * time.Second)
		c.expire("a")
		seen(t, w, discovery.KeptCut, "b c d e f")
		for _, name := range []string{"b", "c", "d", "e"} {
			c.expire(name)
		}
		seen(t, w, discovery.KeptCut, "a! b! c! d! e! f")
		cut.Store(false)
		pass(10 * time.Second)
		seen(t, w, discovery.KeptLost, "a! b! c! d! e! f")
	})
}

func TestChanges(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.put("a", "b")
		w := c.watch(t)
		defer w.Close()
		var told []string
		over := make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer close(over)
			for change := range w.Changes(ctx) {
				for what, list := range map[string][]*discovery.Instance{
					"+": change.Added, "~": change.Updated, "-": change.Removed,
				} {
					for _, i := range list {
						told = append(told, what+i.ID+fmt.Sprint(change.Set.Len()))
					}
				}
			}
		}()
		step := func(want string) {
			t.Helper()
			synctest.Wait()
			slices.Sort(told)
			if got := strings.Join(told, " "); got != want {
				t.Errorf("told %q, want %q", got, want)
			}
			told = nil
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
		<-over
		for range w.Changes(t.Context()) {
			w.Close() // ends the loop
		}
	})
}
