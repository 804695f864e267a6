package discovery_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// switchedCheck returns a check that runs every second, and passes while up is set.
func switchedCheck(up *atomic.Bool) discovery.Check {
	return discovery.Check{Every: time.Second, Probe: func(context.Context) error {
		if !up.Load() {
			return errors.New("down")
		}
		return nil
	}}
}

func TestFailingRegistrationRemovesPredecessorAfterFailures(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		old, m := c.member(), c.member()
		defer old.Leave()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		old.register(t, discovery.Instance{Addr: "a:1"}).Abandon()

		var up atomic.Bool
		check := switchedCheck(&up)
		check.Failures = 3
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: check})
		defer unregister(t, r)
		advance(500 * time.Millisecond) // after the second probe
		wantInstances(t, w, "a:1")
		advance(500 * time.Millisecond)
		wantInstances(t, w, "")
		if err := r.Err(); err == nil || err.Error() != "down" {
			t.Errorf("Err() = %v, want the check's error", err)
		}

		up.Store(true)
		advance(2 * time.Second)
		wantInstances(t, w, "a:1")
	})
}

func TestFailingRegistrationKeepsOtherZnodes(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		old, m := c.member(), c.member()
		defer old.Leave()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		old.register(t, discovery.Instance{ID: "elsewhere", Addr: "b:1"}).Abandon()
		old.register(t, discovery.Instance{ID: "no-address"}).Abandon()
		c.create(0, "persistent", `{"addr":"a:1"}`, tiers.Persistent)

		for id, addr := range map[string]string{"elsewhere": "a:1", "no-address": "", "persistent": "a:1"} {
			r := m.register(t, discovery.Instance{ID: id, Addr: addr, Check: switchedCheck(new(atomic.Bool))})
			advance(5 * time.Second)
			unregister(t, r)
		}
		wantInstances(t, w, "elsewhere no-address persistent")
	})
}

func TestFailingRegistrationRemovesLiveOwnerOnlyOnce(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		old, m := c.member(), c.member()
		defer old.Leave()
		defer m.Leave()
		owner := old.register(t, discovery.Instance{Addr: "a:1"})
		defer unregister(t, owner)
		created := func() int64 {
			v, err := c.Read(t.Context(), tiers.Query{Path: service + "/a:1", Want: tiers.WantStat})
			requireNoError(t, err)
			return int64(v.Stat.Czxid)
		}

		// The check never passes twice in a row, but reaches its failure threshold repeatedly.
		var up atomic.Bool
		check := switchedCheck(&up)
		check.Passes = 2
		probe, probes := check.Probe, 0
		check.Probe = func(ctx context.Context) error {
			probes++
			up.Store(probes%2 == 0)
			return probe(ctx)
		}
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: check})
		defer unregister(t, r)
		advance(700 * time.Millisecond)
		first := created()
		advance(time.Minute)
		if last := created(); last != first {
			t.Errorf("czxid of the owner's znode = %d, want %d: it was removed again", last, first)
		}
	})
}

func TestReplacedRegistrationKeepsSuccessorWhenItsCheckFails(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		old, m := c.member(), c.member()
		defer old.Leave()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var up atomic.Bool
		up.Store(true)
		r := old.register(t, discovery.Instance{Addr: "a:1", Check: switchedCheck(&up)})
		defer unregister(t, r)
		m.register(t, discovery.Instance{Addr: "a:1"}).Abandon()
		up.Store(false)
		advance(5 * time.Second)
		wantInstances(t, w, "a:1")
	})
}

func TestRemovalOfPredecessorIsRetried(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		tier := &failingTier{Tier: c.Sessions.Tier()}
		old, m := c.member(), c.memberWith(tier)
		defer old.Leave()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		old.register(t, discovery.Instance{Addr: "a:1"}).Abandon()
		tier.fail.Store(true)
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: switchedCheck(new(atomic.Bool))})
		defer unregister(t, r)
		advance(5 * time.Second)
		wantInstances(t, w, "a:1")
		tier.fail.Store(false)
		advance(5 * time.Second)
		wantInstances(t, w, "")
	})
}

func TestMarkingRegistrationDefersTakeoverWhileItCountsSuccesses(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		old, m := c.member(), c.member()
		defer old.Leave()
		defer m.Leave()
		for id, tc := range map[string]struct {
			before           discovery.State
			firstUp, laterUp bool
			first, later     string
		}{
			"ready":       {discovery.Passing, true, true, "old:1 passing", "new:1 passing"},
			"critical":    {discovery.Critical, true, true, "new:1 starting", "new:1 passing"},
			"failing":     {discovery.Passing, false, false, "new:1 starting", "new:1 starting"},
			"passed-once": {discovery.Passing, true, false, "old:1 passing", "new:1 starting"},
		} {
			expect := func(want string) {
				i, err := discovery.Get(t.Context(), m, service, id)
				requireNoError(t, err)
				if got := i.Addr + " " + i.State.String(); got != want {
					t.Errorf("%s: instance = %s, want %s", id, got, want)
				}
			}
			old.register(t, discovery.Instance{ID: id, Addr: "old:1", State: tc.before}).Abandon()
			var up atomic.Bool
			up.Store(tc.firstUp)
			check := switchedCheck(&up)
			check.Mark, check.Passes, check.Failures = true, 2, 6
			r := m.register(t, discovery.Instance{ID: id, Addr: "new:1", Check: check})
			expect(tc.first)
			up.Store(tc.laterUp)
			advance(500 * time.Millisecond) // after the second probe
			expect(tc.later)
			unregister(t, r)
		}
	})
}

func TestFailingRegistrationRemovesOnlyItsLostPredecessor(t *testing.T) {
	onBothTiers(t, func(t *testing.T, f *lossFixture) {
		f.each(f.register, "a b c")
		f.expect("a b c")
		f.crash("a b c")
		f.expect("a! b! c!")

		ctx, cancel := context.WithCancel(t.Context())
		var observers sync.WaitGroup
		defer observers.Wait()
		defer cancel()
		for name, w := range f.watchers {
			observers.Go(func() {
				for change := range w.Changes(ctx) {
					if got := describeReady(change.Set); !strings.Contains(got, "b! c!") {
						t.Errorf("ready instances at the %s = %q, want b and c without a gap", name, got)
					}
				}
			})
		}
		for id, addr := range map[string]string{"a": "a.example:80", "b": "elsewhere:80"} {
			r, err := discovery.Register(t.Context(), f.agent, f.dir,
				discovery.Instance{ID: id, Addr: addr, Check: switchedCheck(new(atomic.Bool))})
			requireNoError(t, err)
			defer unregister(t, r)
		}
		f.expect("b! c!")
	})
}

func TestInstanceThatDiesDuringPartitionIsNoLastResort(t *testing.T) {
	onBothTiers(t, func(t *testing.T, f *lossFixture) {
		var up atomic.Bool
		r, err := discovery.Register(t.Context(), f.agent, f.dir,
			discovery.Instance{ID: "a", Addr: "a.example:80", Check: switchedCheck(&up)})
		requireNoError(t, err)
		defer unregister(t, r)
		<-time.After(time.Second)
		up.Store(true)
		<-time.After(2 * time.Second)
		f.expect("a")

		f.Partition([]int{lossRelay, lossAgent})
		<-time.After(30 * time.Second)
		up.Store(false)
		<-time.After(5 * time.Second)
		f.Heal()
		<-time.After(20 * time.Second)
		f.expect("")
	})
}

func TestRegistrationDeletesLeftoverRemovalMarker(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		defer unregister(t, m.register(t, discovery.Instance{Addr: "other:1"}))
		for _, id := range []string{"failing:1", "no:port"} {
			c.create(0, id, `{"id":"`+id+`","addr":"","state":"draining","why":"removed by an operator"}`, tiers.Persistent)
		}
		failing := discovery.Instance{Addr: "failing:1", Check: switchedCheck(new(atomic.Bool))}
		defer unregister(t, m.register(t, failing))
		defer unregister(t, m.register(t, discovery.Instance{ID: "no:port", Addr: "a:1"}))
		advance(time.Second)
		if got := w.Set(); got.Get("failing:1") != nil || describeReady(got) != "no:port other:1" {
			t.Errorf("ready = %q, failing:1 = %v, want both markers deleted", describeReady(got), got.Get("failing:1"))
		}
	})
}

func TestRemovedPredecessorIsNoLastResort(t *testing.T) {
	onBothTiers(t, func(t *testing.T, f *lossFixture) {
		f.register("a")
		f.expect("a")
		r, err := discovery.Register(t.Context(), f.agent, f.dir,
			discovery.Instance{ID: "a", Addr: "a.example:80", Check: switchedCheck(new(atomic.Bool))})
		requireNoError(t, err)
		defer unregister(t, r)
		f.crash("a")
		f.expect("")
	})
}

func TestMarkingRegistrationWithoutPredecessorIsStarting(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		var up atomic.Bool
		up.Store(true)
		check := switchedCheck(&up)
		check.Mark, check.Passes = true, 2
		defer unregister(t, m.register(t, discovery.Instance{Addr: "a:1", Check: check}))
		i, err := discovery.Get(t.Context(), m, service, "a:1")
		requireNoError(t, err)
		if i.State != discovery.Starting {
			t.Errorf("state after the first probe = %v, want starting", i.State)
		}
	})
}

// sessionNode is a discovery.Node whose session the test sets. It has none while that has ended.
type sessionNode struct {
	discovery.Reader
	current atomic.Pointer[session.Session]
}

func (n *sessionNode) Session(context.Context) (*session.Session, error) {
	if s := n.current.Load(); s.Context().Err() == nil {
		return s, nil
	}
	return nil, tiers.ErrSessionExpired
}

// open gives n a new session.
func (n *sessionNode) open(t *testing.T, f *lossFixture) *session.Session {
	s, err := f.Node(0).NewSession(t.Context(), 20*time.Second)
	requireNoError(t, err)
	n.current.Store(s)
	return s
}

// A client gives its session up before the cluster expires it, so the znode still exists.
func TestFailingRegistrationRemovesZnodeOfItsLostSession(t *testing.T) {
	onBothTiers(t, func(t *testing.T, f *lossFixture) {
		node := &sessionNode{Reader: f.Node(0)}
		lost := node.open(t, f)
		var up atomic.Bool
		up.Store(true)
		r, err := discovery.Register(t.Context(), node, f.dir,
			discovery.Instance{ID: "a", Addr: "a.example:80", Check: switchedCheck(&up)})
		requireNoError(t, err)
		defer unregister(t, r)

		requireNoError(t, lost.Abandon(t.Context(), tiers.ErrClosed))
		up.Store(false)
		<-time.After(2 * time.Second)
		f.sessions["next"] = node.open(t, f)
		<-time.After(30 * time.Second)
		f.expect("")
		if r.CheckErr() == nil {
			t.Error("CheckErr() = nil while the check fails, want its error")
		}

		up.Store(true)
		<-time.After(2 * time.Second)
		f.expect("a")
		if err := r.CheckErr(); err != nil {
			t.Errorf("CheckErr() = %v after a recovery, want nil", err)
		}
	})
}

func TestFailingRegistrationKeepsSuccessorOfItsLostSession(t *testing.T) {
	onBothTiers(t, func(t *testing.T, f *lossFixture) {
		node := &sessionNode{Reader: f.Node(0)}
		lost := node.open(t, f)
		var up atomic.Bool
		up.Store(true)
		r, err := discovery.Register(t.Context(), node, f.dir,
			discovery.Instance{ID: "a", Addr: "a.example:80", Check: switchedCheck(&up)})
		requireNoError(t, err)
		defer unregister(t, r)

		requireNoError(t, lost.Abandon(t.Context(), tiers.ErrClosed))
		up.Store(false)
		<-time.After(2 * time.Second)
		successor, err := discovery.Register(t.Context(), f.agent, f.dir,
			discovery.Instance{ID: "a", Addr: "a.example:80"})
		requireNoError(t, err)
		successor.Abandon() // so that it would not recreate its znode
		<-time.After(time.Second)
		f.sessions["next"] = node.open(t, f)
		<-time.After(30 * time.Second)
		f.expect("a")
	})
}
