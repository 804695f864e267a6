package lock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

// lossyMember returns a member whose requests and responses are randomly dropped.
func (c *cluster) lossyMember(seed, i uint64) *member {
	return c.member(func(inner tiers.Tier) tiers.Tier {
		return &lossy{Tier: inner,
			rng: rand.New(rand.NewPCG(seed, i))}
	})
}

func TestBarrierBlocksUntilRemoved(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.member(nil), c.member(nil)
		defer a.Leave()
		defer b.Leave()
		barrier := lock.NewBarrier(a, path)
		if err := barrier.Wait(t.Context()); err != nil {
			t.Errorf("Wait without a barrier = %v, want nil", err)
		}
		for range 2 {
			if err := barrier.Create(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := lock.NewBarrier(b, path).Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Wait while the barrier exists = %v, want DeadlineExceeded", err)
		}
		done := make(chan error, 1)
		go func() { done <- lock.NewBarrier(b, path).Wait(t.Context()) }()
		b.Leave() // Wait does not need a session
		synctest.Wait()
		select {
		case err := <-done:
			t.Errorf("Wait returned %v when its session closed, want it to keep blocking", err)
		default:
		}
		for range 2 {
			if err := barrier.Remove(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if err := <-done; err != nil {
			t.Errorf("Wait = %v, want nil", err)
		}
	})
}

func TestBarrierRejectsInvalidPathAndEventualTier(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		eventualNode, end := eventualMember()
		defer end()
		for barrier, want := range map[*lock.Barrier]error{
			lock.NewBarrier(m, "x"):             tiers.ErrBadArguments,
			lock.NewBarrier(eventualNode, path): tiers.ErrContract,
		} {
			for name, f := range map[string]func(context.Context) error{"Create": barrier.Create,
				"Remove": barrier.Remove, "Wait": barrier.Wait} {
				if err := f(t.Context()); !errors.Is(err, want) {
					t.Errorf("%s = %v, want %v", name, err, want)
				}
			}
		}
	})
}

// No waiter passes while the barrier exists, and all pass once it is removed. A Remove whose
// response was lost must not delete a barrier that was created after it returned.
func TestBarrierBlocksWaitersDespiteLostResponses(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				owner := c.lossyMember(seed, 0)
				defer owner.Leave()
				for range 5 {
					if err := lock.NewBarrier(owner, path).Create(t.Context()); err != nil {
						t.Fatal(err)
					}
					var removing atomic.Bool
					var wg sync.WaitGroup
					for i := range uint64(3) {
						m := c.lossyMember(seed, 1+i)
						defer m.Leave()
						wg.Go(func() {
							err := lock.NewBarrier(m, path).Wait(t.Context())
							if err != nil || !removing.Load() {
								t.Errorf("Wait = %v with removal started = %v, want nil and true",
									err,
									removing.Load())
							}
						})
					}
					<-time.After(time.Minute)
					removing.Store(true)
					if err := lock.NewBarrier(owner, path).Remove(t.Context()); err != nil {
						t.Fatal(err)
					}
					wg.Wait()
				}
			})
		})
	}
}

func TestBarrierReleasesWaitersEvenIfCreatedAgain(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		barrier := lock.NewBarrier(m, path)
		if err := barrier.Create(t.Context()); err != nil {
			t.Fatal(err)
		}
		waitAfter := func(ops ...tiers.Op) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			done := make(chan error, 1)
			go func() { done <- barrier.Wait(ctx) }()
			synctest.Wait()
			c.do(0, ops...)
			return <-done
		}

		// In one transaction, so that the waiter cannot see the barrier missing.
		err := waitAfter(tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion},
			tiers.Op{Kind: tiers.OpCreate, Path: path, ACL: tiers.OpenACL})
		if err != nil {
			t.Errorf("Wait for a barrier that was replaced = %v, want nil", err)
		}

		err = waitAfter(tiers.Op{Kind: tiers.OpSetData, Path: path, Version: tiers.AnyVersion})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Wait for a barrier whose data changed = %v, want DeadlineExceeded", err)
		}
	})
}
