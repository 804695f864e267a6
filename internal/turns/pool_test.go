package turns

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// busyPool is a pool whose only slot is taken. It records the order of the later turns.
type busyPool struct {
	Pool
	served []string // guarded by the slot
}

// add lets work with the given names wait in q, in that order.
func (p *busyPool) add(ctx context.Context, q *Queue, names ...string) {
	for _, name := range names {
		go func() {
			if q.take(ctx) == nil {
				p.served = append(p.served, name)
				p.release()
			}
		}()
		synctest.Wait()
	}
}

// expect checks the turns that have been taken once no goroutine can continue.
func (p *busyPool) expect(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	if !slices.Equal(p.served, want) {
		t.Errorf("order of turns = %v, want %v", p.served, want)
	}
}

func TestQueuesAlternateAndKeepTheirOwnOrder(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p := new(busyPool)
		p.add(t.Context(), p.NewQueue(), "a1", "a2", "a3", "a4")
		p.add(t.Context(), &Queue{pool: &p.Pool, discipline: newestFirst}, "b1", "b2", "b3")
		p.add(t.Context(), p.NewQueue(), "c1")
		p.add(t.Context(), &Queue{pool: &p.Pool, discipline: begun}, "d1", "d2")
		p.expect(t)
		p.release()
		p.expect(t, "d1", "d2", "a1", "b3", "c1", "a2", "b2", "a3", "b1", "a4")
		if got, want := p.Stats(), (Stats{Delayed: 8}); got != want {
			t.Errorf("Stats() = %+v, want %+v", got, want)
		}
	})
}

func TestCanceledWorkGetsNoTurn(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p := new(busyPool)
		q := p.NewQueue()
		ctx, cancel := context.WithCancel(t.Context())
		p.add(ctx, p.NewQueue(), "canceled alone")
		p.add(ctx, q, "canceled first")
		p.add(t.Context(), q, "kept")
		cancel()
		synctest.Wait()
		if got := p.Stats().Waiting; got != 1 {
			t.Errorf("Waiting after the cancellation = %d, want 1", got)
		}
		p.release()
		synctest.Wait()
		p.add(ctx, q, "canceled before the call")
		p.expect(t, "kept")
	})
}

func TestPausedQueueWaitsWithoutDelayingOthers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p := new(busyPool)
		slow := p.NewQueue()
		p.add(t.Context(), slow, "slow1")
		p.add(t.Context(), p.NewQueue(), "other")
		slow.SetPaused(true)
		p.release()
		synctest.Wait()
		p.add(t.Context(), slow, "slow2")
		time.Sleep(time.Minute)
		p.expect(t, "other")
		if p.Stats().Overloaded {
			t.Error("Overloaded = true, want false while a slot is free")
		}
		slow.SetPaused(false)
		p.expect(t, "other", "slow1", "slow2")
	})
}

func TestSerialQueueWaitsForItsOwnerAfterEachTurn(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		q := (&Pool{free: 3}).NewQueue()
		q.SetSerial(true)
		begun := make(chan Turn, 3)
		for range cap(begun) {
			go func() {
				turn, _ := ForRead(WithQueue(t.Context(), q), &tiers.Query{Want: tiers.WantSubtree})
				begun <- turn
			}()
		}
		expectAfter := func(d time.Duration, want int) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if len(begun) != want {
				t.Fatalf("%d turns are running, want %d", len(begun), want)
			}
		}

		expectAfter(time.Minute, 1)
		turn := <-begun
		turn.End()
		expectAfter(maxHold/2, 0)
		q.SetPaused(false)
		expectAfter(time.Minute, 1)

		turn = <-begun
		turn.End()
		expectAfter(maxHold, 1) // the owner does not respond
	})
}

func TestFullQueueEvictsItsOldestWaiter(t *testing.T) {
	q := &Queue{pool: new(Pool), discipline: newestFirst}
	var all []*waiter
	for range maxNewestFirst + 1 {
		all = append(all, q.enqueue())
	}
	if len(all[0].result) != 1 || !errors.Is(<-all[0].result, errEvicted) {
		t.Error("the oldest waiter was not evicted")
	}
	if got := q.pool.Stats().Waiting; got != maxNewestFirst {
		t.Errorf("Waiting = %d, want %d", got, maxNewestFirst)
	}
}

func TestOverloadIsReportedOnlyWhileItLasts(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		for _, reads := range []bool{true, false} {
			p := new(busyPool)
			n := &Node{SubtreeReads: &p.Pool, Handshakes: new(Pool)}
			if !reads {
				n.SubtreeReads, n.Handshakes = n.Handshakes, n.SubtreeReads
			}
			check := func(when string, want bool) {
				t.Helper()
				synctest.Wait()
				if got := n.Overloaded(); got != want {
					t.Errorf("Overloaded() %s = %v, want %v", when, got, want)
				}
			}
			time.Sleep(time.Minute)
			check("without waiters", false)
			p.add(t.Context(), p.NewQueue(), "first")
			time.Sleep(overloadedAfter - time.Millisecond)
			check("after a short wait", false)
			p.add(t.Context(), p.NewQueue(), "second")
			time.Sleep(time.Millisecond)
			check("after a long wait", true)
			p.release()
			check("after the burst", false)
			p.CountExcess()
			check("after a refusal", true)
			time.Sleep(overloadedAfter)
			check("a second later", false)
		}
	})
}

func TestSlotsAreNeitherExceededNorLost(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const slots = 3
		p := &Pool{free: slots}
		queues := []*Queue{p.NewQueue(), p.NewQueue(), {pool: p, discipline: newestFirst}}
		var running atomic.Int32
		var work sync.WaitGroup
		for seed := range uint64(20) {
			work.Go(func() {
				r := rand.New(rand.NewPCG(seed, 0))
				for range 100 { // whole seconds make cancellations coincide with turns
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(r.IntN(6))*time.Second)
					turn, err := ForRead(WithQueue(ctx, queues[r.IntN(len(queues))]),
						&tiers.Query{Want: tiers.WantSubtree})
					cancel()
					if err != nil {
						continue
					}
					if n := running.Add(1); n > slots {
						t.Errorf("%d turns are running, want at most %d", n, slots)
					}
					time.Sleep(time.Second)
					running.Add(-1)
					turn.End()
					turn.End()
				}
			})
		}
		work.Wait()
		if p.free != slots || p.Stats().Waiting != 0 {
			t.Errorf("finally %d slots are free and %d wait, want %d and 0", p.free, p.Stats().Waiting, slots)
		}
	})
}

func TestSlotThatIsGrantedDuringACancellationIsReturned(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p := new(busyPool)
		ctx, cancel := context.WithCancel(t.Context())
		p.add(ctx, p.NewQueue(), "canceled")
		p.mu.Lock() // the waiter cannot withdraw before the grant
		cancel()
		p.free++
		p.grant()
		p.mu.Unlock()
		synctest.Wait()
		if p.free != 1 || len(p.served) != 0 {
			t.Errorf("%d slots are free after serving %v, want 1 after serving nothing", p.free, p.served)
		}
	})
}

func TestOnlySubtreeReadsWithoutASessionWait(t *testing.T) {
	for name, c := range map[string]struct {
		query tiers.Query
		waits bool
	}{
		"subtree":              {tiers.Query{Want: tiers.WantSubtree}, true},
		"subtree in a session": {tiers.Query{Want: tiers.WantSubtree, Session: 1}, false},
		"page":                 {tiers.Query{Want: tiers.WantScan, Scan: &tiers.Scan{Deep: true}}, false},
		"value":                {tiers.Query{Want: tiers.WantData}, false},
	} {
		faketime.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(WithQueue(t.Context(), new(Pool).NewQueue()), time.Second)
			defer cancel()
			if _, err := ForRead(ctx, &c.query); errors.Is(err, context.DeadlineExceeded) != c.waits {
				t.Errorf("%s: ForRead() at a busy pool = %v, want a timeout: %v", name, err, c.waits)
			}
		})
	}
}

func TestSlotRestsOnlyAfterALongRead(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{
		longTurn - 1: 0, longTurn: longTurn, time.Second: time.Second, time.Hour: maxRest,
	} {
		faketime.Test(t, func(t *testing.T) {
			p := NewNode().SubtreeReads
			p.free = 1
			ctx, q := WithQueue(t.Context(), p.NewQueue()), &tiers.Query{Want: tiers.WantSubtree}
			turn, _ := ForRead(ctx, q)
			time.Sleep(took)
			ended := time.Now()
			turn.End()
			if _, err := ForRead(ctx, q); err != nil || time.Since(ended) != want {
				t.Errorf("after a read of %v, ForRead() = %v after %v, want %v", took, err, time.Since(ended), want)
			}
		})
	}
}
