package lock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faults/lockholders"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// campaign blocks until m is the leader.
func campaign(t *testing.T, m *member, data string) *lock.Leadership {
	t.Helper()
	l, err := lock.NewElection(m, path).Campaign(t.Context(), []byte(data))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// observer records every leader that Observe yields.
type observer struct {
	mu      sync.Mutex
	seen    []lock.Leader // guarded by mu
	stop    context.CancelFunc
	stopped chan struct{}
}

func observe(t *testing.T, m *member) *observer {
	ctx, cancel := context.WithCancel(t.Context())
	o := &observer{stop: cancel, stopped: make(chan struct{})}
	go func() {
		defer close(o.stopped)
		for l, err := range lock.NewElection(m, path).Observe(ctx) {
			if err != nil {
				t.Error(err)
			}
			o.mu.Lock()
			o.seen = append(o.seen, l)
			o.mu.Unlock()
		}
	}()
	return o
}

func (o *observer) all() []lock.Leader {
	o.mu.Lock()
	defer o.mu.Unlock()
	return append([]lock.Leader(nil), o.seen...)
}

func (o *observer) last() lock.Leader {
	all := o.all()
	if len(all) == 0 {
		return lock.Leader{}
	}
	return all[len(all)-1]
}

func (o *observer) end() {
	o.stop()
	<-o.stopped
}

func TestElectionReportsEachLeaderChange(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b, watching := c.member(nil), c.member(nil), c.member(nil)
		defer a.Leave()
		defer b.Leave()
		defer watching.Leave()
		if _, err := lock.NewElection(b, path).Leader(t.Context()); !errors.Is(err,
			lock.ErrNoLeader) {
			t.Errorf("Leader without candidates = %v, want ErrNoLeader", err)
		}
		o := observe(t, watching)
		synctest.Wait()
		if all := o.all(); len(all) != 1 || !all[0].None() {
			t.Errorf("Observe of a missing election yielded %+v, want one empty leader", all)
		}
		first := campaign(t, a, "a:1")
		synctest.Wait()
		expectLeader := func(l *lock.Leadership, m *member, data string) {
			t.Helper()
			synctest.Wait()
			queried, err := lock.NewElection(b, path).Leader(t.Context())
			for source, got := range map[string]lock.Leader{"observer": o.last(), "Leader": queried} {
				if err != nil || string(got.Data) != data || got.Token != l.Token() ||
					got.Session != m.LastSession().ID() || got.Path != l.Path() {
					t.Errorf("%s reports %+v, %v, want data %q and token %d", source, got, err, data, l.Token())
				}
			}
		}
		expectLeader(first, a, "a:1")
		if err := first.SetData(t.Context(), []byte("a:2")); err != nil {
			t.Fatal(err)
		}
		expectLeader(first, a, "a:2")

		var second *lock.Leadership
		done := make(chan error, 1)
		go func() {
			var err error
			second, err = lock.NewElection(b, path).Campaign(t.Context(), []byte("b"))
			done <- err
		}()
		c.expectContenders(2)
		expectLeader(first, a, "a:2")
		if err := first.Resign(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		expectLeader(second, b, "b")
		if err := first.SetData(t.Context(), nil); !errors.Is(err, lock.ErrReleased) {
			t.Errorf("SetData after Resign = %v, want ErrReleased", err)
		}
		c.remove(second.Path())
		<-second.Context().Done()
		if err := second.SetData(t.Context(), nil); !errors.Is(err, lock.ErrLost) {
			t.Errorf("SetData after the loss = %v, want ErrLost", err)
		}
		if err := second.Resign(t.Context()); !errors.Is(err, lock.ErrLost) {
			t.Errorf("Resign after the loss = %v, want ErrLost", err)
		}
		synctest.Wait()
		if !o.last().None() {
			t.Errorf("last observed leader = %+v, want none", o.last())
		}
		third := campaign(t, a, "again")
		expectLeader(third, a, "again")
		if err := third.Resign(t.Context()); err != nil {
			t.Fatal(err)
		}
		o.end()
	})
}

// Candidates that join and leave the queue after the leader cause no reads by observers.
func TestObserversAreNotWokenByCandidates(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		var count *readCounter
		m := c.member(nil)
		watching := c.member(func(inner tiers.Tier) tiers.Tier {
			count = &readCounter{Tier: inner}
			return count
		})
		defer m.Leave()
		defer watching.Leave()
		leading := campaign(t, m, "")
		o := observe(t, watching)
		synctest.Wait()
		before := count.reads.Load()
		for range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := lock.NewElection(m, path).Campaign(ctx, nil); !errors.Is(err,
				context.DeadlineExceeded) {
				t.Errorf("Campaign while another candidate leads = %v, want DeadlineExceeded", err)
			}
			cancel()
		}
		synctest.Wait()
		if n := count.reads.Load() - before; n != 0 {
			t.Errorf("the observer made %d reads without a leader change, want 0", n)
		}
		if err := leading.Resign(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if !o.last().None() {
			t.Errorf("last observed leader = %+v, want none", o.last())
		}
		o.end()
	})
}

// A slow observer does not block the leader, and skips intermediate values.
func TestSlowElectionObserverSkipsToLatestValue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		leading := campaign(t, m, "0")
		seen := 0
		for l, err := range lock.NewElection(m, path).Observe(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			if seen++; seen == 2 {
				if string(l.Data) != "100" {
					t.Errorf("observed data after 100 changes = %q, want 100", l.Data)
				}
				break
			}
			for i := range 100 {
				if err := leading.SetData(t.Context(), fmt.Append(nil, i+1)); err != nil {
					t.Fatal(err)
				}
			}
		}
		release(t, leading.Held)
	})
}

func TestElectionRejectsInvalidPathAndEventualTier(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		for _, bad := range []string{"", "/", "x"} {
			e := lock.NewElection(m, bad)
			if _, err := e.Leader(t.Context()); !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("Leader at %q = %v, want ErrBadArguments", bad, err)
			}
			for _, err := range e.Observe(t.Context()) {
				if !errors.Is(err, tiers.ErrBadArguments) {
					t.Errorf("Observe %q = %v, want ErrBadArguments", bad, err)
				}
			}
		}
		eventualNode, end := eventualMember()
		defer end()
		if _, err := lock.NewElection(eventualNode, path).Leader(t.Context()); !errors.Is(err,
			tiers.ErrContract) {
			t.Errorf("Leader on an eventual route = %v, want ErrContract", err)
		}
		if _, err := lock.NewElection(eventualNode, path).Campaign(t.Context(), nil); !errors.Is(err,
			tiers.ErrContract) {
			t.Errorf("Campaign on an eventual route = %v, want ErrContract", err)
		}
	})
}

// eventualMember returns a member whose tier cannot read linearizably.
func eventualMember() (m *member, end func()) {
	contract := memtier.Full
	contract.Linearizable, contract.ReplicatedZxids = false, false
	contract.Tier = "eventual"
	c := clustertest.New(memtier.Options{Contract: contract})
	m = &member{Node: c.NewNode()}
	return m, func() { m.Leave(); c.Stop() }
}

// There are never two leaders. An observer on a lossy tier never returns to an earlier leader, and
// eventually sees the final state.
func TestElectionHasAtMostOneLeaderUnderRandomFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "grants", "lost locks")
	recipeSearch{
		recipe: electionRecipe(t, path), minSeeds: 8, minGrants: 30, queues: []string{path},
		prepare: addLossyObserver,
	}.run(t, checked)
}

// addLossyObserver observes the election during a run, and checks the observations after it.
func addLossyObserver(s *faultRun) {
	t := s.cluster.t
	watching := s.cluster.member(func(inner tiers.Tier) tiers.Tier {
		return &lossy{Tier: inner, rng: rand.New(rand.NewPCG(7, 7))}
	})
	o := observe(t, watching)
	s.after = func() {
		defer watching.Leave()
		o.end()
		token := int64(0)
		for _, l := range o.all() {
			if l.None() {
				continue
			}
			if l.Token < token {
				t.Errorf("observed token %d after %d, want tokens that never decrease", l.Token, token)
			}
			token = l.Token
		}
		if !o.last().None() || len(o.all()) < 30 {
			longtest.Livenessf(t,
				"%d observations ending with %+v, want at least 30 ending with no leader",
				len(o.all()), o.last())
		}
	}
}

func electionRecipe(t *testing.T, path string) lockholders.Recipe {
	return func(ctx context.Context, a lockholders.Attempt) (*lock.Held, lockholders.Grant, error) {
		grant := lockholders.Grant{Lock: path}
		l, err := lock.NewElection(a.Node, path).Campaign(ctx, []byte("data"))
		if err != nil {
			return nil, grant, err
		}
		if a.Rand.IntN(2) > 0 {
			if err := l.SetData(ctx, []byte("more")); err != nil && ctx.Err() == nil &&
				!errors.Is(err, lock.ErrLost) && !errors.Is(err, tiers.ErrSessionExpired) {
				t.Errorf("SetData: %v", err)
			}
		}
		return l.Held, grant, nil
	}
}
