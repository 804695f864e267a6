package lock_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// participantLog records the number of participants after each transaction.
type participantLog struct {
	mu     sync.Mutex
	of     []count      // guarded by mu
	rounds []tiers.Zxid // the creations of "ready"; guarded by mu
}

type count struct {
	zxid tiers.Zxid
	n    int
}

// Notify implements tiers.Watcher.
func (c *participantLog) Notify(ev tiers.Event) {
	name, inner := strings.CutPrefix(ev.Path, path+"/")
	if !inner {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if name == "ready" {
		if ev.Type == tiers.NodeCreated {
			c.rounds = append(c.rounds, ev.Zxid)
		}
		return
	}
	n := 0
	if len(c.of) > 0 {
		n = c.of[len(c.of)-1].n
	}
	switch ev.Type {
	case tiers.NodeCreated:
		n++
	case tiers.NodeDeleted:
		n--
	}
	c.of = append(c.of, count{ev.Zxid, n})
}

// peak returns the highest number of participants since the previous round or a participant's
// arrival, up to its round. It may arrive after the group was complete and others have dropped out,
// while the creation of "ready" is still in flight.
func (c *participantLog) peak(arrived, round tiers.Zxid) (peak int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var from tiers.Zxid
	for _, previous := range c.rounds {
		if previous < round {
			from = min(previous, arrived)
		}
	}
	for _, x := range c.of {
		if x.zxid >= from && x.zxid <= round {
			peak = max(peak, x.n)
		}
	}
	return peak
}

// barrierFaultRun is a randomized test of DoubleBarrier: participants enter, time out, leave and
// lose their sessions.
type barrierFaultRun struct {
	t              *testing.T
	size           int
	participantLog participantLog

	mu            sync.Mutex
	inside        map[*lock.Inside]bool // entered and not yet leaving; guarded by mu
	entered, lost int                   // guarded by mu
}

// pass enters the barrier, calls work and leaves.
func (s *barrierFaultRun) pass(m *member, timeout time.Duration, work func(in *lock.Inside)) {
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	in, err := lock.NewDoubleBarrier(m, path, s.size).Enter(ctx)
	if err != nil {
		if !errors.Is(err, context.DeadlineExceeded) {
			s.t.Errorf("Enter: %v, want DeadlineExceeded", err)
		}
		return
	}
	if peak := s.participantLog.peak(in.Created(), in.Round()); peak < s.size {
		s.t.Errorf("Enter returned with at most %d participants, want %d", peak, s.size)
	}
	s.mu.Lock()
	s.entered++
	s.inside[in] = true
	s.mu.Unlock()
	work(in)
	s.mu.Lock()
	delete(s.inside, in)
	s.mu.Unlock()
	ctx, cancel = context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	err = in.Leave(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case errors.Is(err, lock.ErrLost), errors.Is(err, tiers.ErrSessionExpired):
		s.lost++
	case errors.Is(err, context.DeadlineExceeded):
	case err != nil:
		s.t.Errorf("Leave: %v", err)
	default:
		for other := range s.inside {
			if other.Round() <= in.Round() && other.Context().Err() == nil {
				s.t.Errorf("Leave returned while a participant of the same round is still inside")
			}
		}
	}
}

func TestDoubleBarrierRecoversFromRandomFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "entries", "lost participants")
	const members, each, times = 3, 2, 12
	var mu sync.Mutex
	var entered, lost int // guarded by mu
	t.Cleanup(func() {
		checked.Add("entries", entered)
		checked.Add("lost participants", lost)
		if (entered < 100 || lost < 10) && !longtest.Replaying() { // these are totals of 40 seeds
			longtest.Livenessf(t, "%d entries and %d losses, want at least 100 and 10", entered, lost)
		}
	})
	eachSeed(t, 40, func(t *testing.T, seed uint64) {
		withCluster(t, func(t *testing.T, c *cluster) {
			s := &barrierFaultRun{t: t, size: members * each, inside: make(map[*lock.Inside]bool)}
			if err := c.AddWatch(path, tiers.ScopeRecursive, &s.participantLog); err != nil {
				t.Fatal(err)
			}
			defer c.Unwatch(&s.participantLog, "", tiers.ScopeAny)
			all := make([]*member, members)
			for i := range all {
				m := c.partitionableMember()
				m.Backend = newLossy(m.Backend, seed, uint64(i))
				defer m.Leave()
				all[i] = m
			}
			each := func(f func(m *member, rng *rand.Rand)) {
				var wg sync.WaitGroup
				for i := range s.size {
					wg.Go(func() {
						f(all[i%members],
							rand.New(rand.NewPCG(seed, uint64(100+i))))
					})
				}
				wg.Wait()
			}
			each(func(m *member, rng *rand.Rand) {
				pause := func(limit time.Duration) <-chan time.Time {
					return time.After(time.Duration(rng.Int64N(int64(limit))))
				}
				for range times {
					<-pause(3 * time.Second)
					m.renewals.setPartitioned(rng.IntN(4) == 0)
					s.pass(m, 40*time.Second, func(in *lock.Inside) {
						select {
						case <-pause(10 * time.Second):
						case <-in.Context().Done():
						}
					})
				}
			})
			for _, m := range all {
				m.renewals.setPartitioned(false)
			}
			// Wait until abandoned znodes are deleted and lost sessions have expired.
			<-time.After(time.Minute)
			before := s.entered
			each(func(m *member, _ *rand.Rand) { s.pass(m, time.Hour, func(*lock.Inside) {}) })
			if s.entered != before+s.size {
				longtest.Livenessf(t, "after the faults, %d participants passed, want %d",
					s.entered-before, s.size)
			}
			<-time.After(time.Minute)
			expectCleanup(t, c, path)
			mu.Lock()
			entered, lost = entered+s.entered, lost+s.lost
			mu.Unlock()
		})
	})
}
