package discovery_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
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

func TestMarkingRegistrationInheritsHealthOfPredecessor(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		old, m := c.member(), c.member()
		defer old.Leave()
		defer m.Leave()
		var up atomic.Bool
		up.Store(true)
		check := switchedCheck(&up)
		check.Mark, check.Passes = true, 2
		for id, tc := range map[string]struct {
			before discovery.Instance
			want   discovery.State
		}{
			"ready":     {discovery.Instance{Addr: "a:1"}, discovery.Passing},
			"critical":  {discovery.Instance{Addr: "a:1", State: discovery.Critical}, discovery.Starting},
			"elsewhere": {discovery.Instance{Addr: "b:1"}, discovery.Starting},
		} {
			tc.before.ID = id
			old.register(t, tc.before).Abandon()
			r := m.register(t, discovery.Instance{ID: id, Addr: "a:1", Check: check})
			if i, err := discovery.Get(t.Context(), m, service, id); err != nil || i.State != tc.want {
				t.Errorf("%s: Get = %+v, %v, want the state %v", id, i, err, tc.want)
			}
			unregister(t, r)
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
