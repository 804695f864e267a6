package lock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

// census knows how many participants there were after each txn.
type census struct {
	mu sync.Mutex
	of []count // guarded by mu
}

type count struct {
	zxid tiers.Zxid
	n    int
}

// Notify implements tiers.Watcher.
func (c *census) Notify(ev tiers.Event) {
	name, below := strings.CutPrefix(ev.Path, path+"/")
	if !below || name == "ready" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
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

// most is how many there were at a time between two txns.
func (c *census) most(from, to tiers.Zxid) (most int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.of {
		if x.zxid >= from && x.zxid <= to {
			most = max(most, x.n)
		}
	}
	return most
}

// barrierStorm is a model test of DoubleBarrier: participants enter, give up, leave and lose their
// sessions at random.
type barrierStorm struct {
	t      *testing.T
	size   int
	census census

	mu            sync.Mutex
	inside        map[*lock.Inside]bool // who has entered and not begun to leave. Guarded by mu
	entered, lost int                   // guarded by mu
}

// pass goes through the barrier once: in and out.
func (s *barrierStorm) pass(m *member, timeout time.Duration, work func(in *lock.Inside)) {
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	in, err := lock.NewDoubleBarrier(m, path, s.size).Enter(ctx)
	if err != nil {
		if !errors.Is(err, context.DeadlineExceeded) {
			s.t.Errorf("Enter: %v", err)
		}
		return
	}
	if most := s.census.most(in.Created(), in.Round()); most < s.size {
		s.t.Errorf("let in when there were %d of %d", most, s.size)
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
				s.t.Errorf("out while another one of the round works inside")
			}
		}
	}
}

func TestDoubleBarrierInStorms(t *testing.T) {
	const members, each, times = 3, 2, 12
	var mu sync.Mutex
	var entered, lost int // guarded by mu
	t.Cleanup(func() {
		t.Logf("%d entered, %d lost", entered, lost)
		if entered < 100 || lost < 10 {
			t.Errorf("entered %d times and lost %d times: the storms prove little", entered, lost)
		}
	})
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *cluster) {
				s := &barrierStorm{t: t, size: members * each, inside: make(map[*lock.Inside]bool)}
				if err := c.AddWatch(path, tiers.ScopeRecursive, &s.census); err != nil {
					t.Fatal(err)
				}
				defer c.Unwatch(&s.census, "", tiers.ScopeAny)
				all := make([]*member, members)
				for i := range all {
					m := c.timed()
					m.Backend = &lossy{Tier: m.Backend, dice: rand.New(rand.NewPCG(seed, uint64(i)))}
					defer m.Leave()
					all[i] = m
				}
				each := func(f func(m *member, dice *rand.Rand)) {
					var wg sync.WaitGroup
					for i := range s.size {
						wg.Go(func() {
							f(all[i%members],
								rand.New(rand.NewPCG(seed, uint64(100+i))))
						})
					}
					wg.Wait()
				}
				each(func(m *member, dice *rand.Rand) {
					nap := func(most time.Duration) <-chan time.Time { return time.After(time.Duration(dice.Int64N(int64(most)))) }
					for range times {
						<-nap(3 * time.Second)
						m.renewals.cut(dice.IntN(4) == 0)
						s.pass(m, 40*time.Second, func(in *lock.Inside) {
							select {
							case <-nap(10 * time.Second):
							case <-in.Context().Done():
							}
						})
					}
				})
				for _, m := range all {
					m.renewals.cut(false)
				}
				// what was given up is gone, and so are the sessions that were lost
				<-time.After(time.Minute)
				before := s.entered
				each(func(m *member, _ *rand.Rand) { s.pass(m, time.Hour, func(*lock.Inside) {}) })
				if s.entered != before+s.size {
					t.Errorf("after the storm %d of %d went through", s.entered-before, s.size)
				}
				<-time.After(time.Minute)
				c.left()
				mu.Lock()
				entered, lost = entered+s.entered, lost+s.lost
				mu.Unlock()
			})
		})
	}
}
