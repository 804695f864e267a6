package lock_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

// plainTier behaves like a minimal custom tier: it neither creates missing znodes nor lists queues,
// and rejects the reads that its contract offers.
type plainTier struct{ tiers.Tier }

func (p plainTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	txn.Ops = slices.Clone(txn.Ops)
	for i := range txn.Ops {
		if txn.Ops[i].Kind.IsExtended() {
			return tiers.Completed(tiers.Receipt{}, &tiers.ContractError{What: "a read"})
		}
		txn.Ops[i].AutoCreate = tiers.AutoCreate{}
		if txn.Ops[i].Version == tiers.Implicit {
			txn.Ops[i].Version = 0
		}
	}
	return p.Tier.Submit(ctx, txn)
}

func (p plainTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	q.Contender = ""
	return p.Tier.Read(ctx, q)
}

// withAndWithoutShortcuts runs f with a member that has all shortcuts, and with one that has none.
func withAndWithoutShortcuts(t *testing.T, f func(t *testing.T, c *cluster, m *member)) {
	for name, wrap := range map[string]func(tiers.Tier) tiers.Tier{
		"shortcuts": nil, "plain": func(t tiers.Tier) tiers.Tier { return plainTier{t} },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				m := c.member(wrap)
				defer m.Leave()
				f(t, c, m)
			})
		})
	}
}

func TestWaiterIsNotGrantedLockWhenOtherWaitersLeave(t *testing.T) {
	withAndWithoutShortcuts(t, func(t *testing.T, c *cluster, m *member) {
		holder := acquire(t, m)
		var leave []context.CancelFunc
		for i := range 3 {
			ctx, cancel := context.WithCancel(t.Context())
			leave = append(leave, cancel)
			wait(ctx, m)
			c.expectContenders(i + 2)
		}
		last := wait(t.Context(), m)
		c.expectContenders(5)
		for i, cancel := range slices.Backward(leave) {
			cancel()
			c.expectContenders(i + 2)
			if last.returned() {
				t.Fatalf("Acquire returned after waiter %d left, want it to wait for the holder", i)
			}
		}
		release(t, holder)
		release(t, last.mustHold(t))
	})
}

// deafTier never reports the deletion of a contender's own znode, as if that event were delayed.
type deafTier struct{ tiers.Tier }

func (d deafTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := d.Tier.Read(ctx, q)
	if q.Watch != nil && v.Stat.Czxid == q.AtLeast {
		d.Unwatch(q.Watch.Watcher, q.Path, q.Watch.Scope)
	}
	return v, err
}

func TestWaiterIsNotGrantedLockWhenDeletedWithItsPredecessor(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(func(t tiers.Tier) tiers.Tier { return deafTier{t} })
		defer m.Leave()
		first := acquire(t, m)
		deleted := wait(t.Context(), m)
		c.expectContenders(2)
		next := wait(t.Context(), m)
		c.expectContenders(3)
		names := c.contenders()
		c.do(0, tiers.Op{Kind: tiers.OpDelete, Path: path + "/" + names[0], Version: tiers.AnyVersion},
			tiers.Op{Kind: tiers.OpDelete, Path: path + "/" + names[1], Version: tiers.AnyVersion})
		held := next.mustHold(t)
		if deleted.returned() {
			t.Fatal("Acquire of the deleted waiter returned, want it to queue up again")
		}
		release(t, held)
		<-deleted.done
		release(t, deleted.mustHold(t))
		_ = first.Release(t.Context()) // its znode was deleted
	})
}

func TestSemaphoreIsNotOversubscribedWithOrWithoutShortcuts(t *testing.T) {
	withAndWithoutShortcuts(t, func(t *testing.T, _ *cluster, m *member) {
		s := lock.NewSemaphore(m, "/semaphores/s", 2)
		var all []*pendingAcquire
		for range 4 {
			all = append(all, startAcquire(t.Context(),
				func(ctx context.Context) (*lock.Held, error) { return s.Acquire(ctx, 1) }))
			synctest.Wait()
		}
		for i, w := range all {
			if i+2 < len(all) && all[i+2].returned() {
				t.Fatalf("contender %d has a permit before contender %d released one", i+2, i)
			}
			release(t, w.mustHold(t))
		}
	})
}

// turnThief deletes the znode of a semaphore's mutex just before its holder creates the permits.
type turnThief struct {
	tiers.Tier
	stolen bool
}

func (s *turnThief) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if len(txn.Ops) > 1 && txn.Ops[0].Kind == tiers.OpDelete && !s.stolen {
		s.stolen = true
		s.Tier.Submit(ctx, tiers.Txn{Ops: txn.Ops[:1]})
	}
	return s.Tier.Submit(ctx, txn)
}

func TestSemaphoreQueuesUpAgainAfterLosingItsMutex(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		thief := new(turnThief)
		m := c.member(func(inner tiers.Tier) tiers.Tier { thief.Tier = inner; return thief })
		defer m.Leave()
		held, err := lock.NewSemaphore(m, path, 1).Acquire(t.Context(), 1)
		if err != nil || !thief.stolen {
			t.Fatalf("Acquire = %v after losing the mutex = %v, want nil and true", err, thief.stolen)
		}
		c.expectContenders(1)
		release(t, held)
	})
}
