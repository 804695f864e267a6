package lock_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/lock/fence"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// holderContexts lists the ways to get a holder's context. Each function calls work with it.
var holderContexts = map[string]func(t *testing.T, node lock.Node, work func(context.Context)){
	"mutex": func(t *testing.T, node lock.Node, work func(context.Context)) {
		work(mustAcquire(t, node).Context())
	},
	"joined": func(t *testing.T, node lock.Node, work func(context.Context)) {
		ctx, stop := fence.Joined(t.Context(), mustAcquire(t, node))
		defer stop()
		work(ctx)
	},
	"lease": func(t *testing.T, node lock.Node, work func(context.Context)) {
		leased, err := lock.NewLease(node, path, time.Hour).Acquire(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		work(leased.Context())
	},
	"election": func(t *testing.T, node lock.Node, work func(context.Context)) {
		running, stop := context.WithCancel(t.Context())
		defer stop()
		err := lock.NewElection(node, path).Run(running, nil,
			func(ctx context.Context, _ *lock.Leadership) error {
				work(ctx)
				stop()
				return nil
			})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("Run = %v, want context.Canceled", err)
		}
	},
}

func mustAcquire(t *testing.T, node lock.Node) *lock.Held {
	t.Helper()
	held, err := lock.New(node, path).Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return held
}

func TestErrOfHolderContextChecksLease(t *testing.T) {
	for name, hold := range holderContexts {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				node := c.NewNode()
				defer node.Leave()
				table := node.Starvable()
				hold(t, node, func(ctx context.Context) {
					defer table.Resume()
					derived, cancel := context.WithCancel(ctx)
					defer cancel()
					table.Starve(time.Now().Add(clustertest.SessionTimeout))

					clustertest.Advance(8 * time.Second)
					if err := ctx.Err(); err != nil {
						t.Fatalf("Err() before the deadline = %v, want nil", context.Cause(ctx))
					}
					if !leasectx.HeldBy(derived) {
						t.Error("HeldBy(derived context) = false while the lock is held, want true")
					}

					clustertest.Advance(1500 * time.Millisecond)
					if ctx.Err() == nil {
						t.Fatal("Err() after the deadline = nil, want an error")
					}
					cause := context.Cause(derived)
					if !errors.Is(cause, lock.ErrLost) || !errors.Is(cause, session.ErrNotRenewed) {
						t.Errorf("cause of a derived context = %v, want a loss by ErrNotRenewed", cause)
					}
					if leasectx.HeldBy(context.WithoutCancel(ctx)) {
						t.Error("HeldBy = true after the loss, want false")
					}
				})
			})
		})
	}
}

// A busy process can be slow to read a renewal that the cluster has confirmed in time.
func TestErrOfHolderContextReadsLatestRenewal(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		node := c.NewNode()
		defer node.Leave()
		table := node.Starvable()
		defer table.Resume()
		held := mustAcquire(t, node)
		table.Starve(time.Now().Add(clustertest.SessionTimeout))
		clustertest.Advance(5 * time.Second)
		table.Starve(time.Now().Add(clustertest.SessionTimeout))
		clustertest.Advance(5 * time.Second)
		if held.Context().Err() != nil {
			t.Errorf("the context ended with %v, want it alive", context.Cause(held.Context()))
		}
	})
}

func TestErrOfLeaseContextChecksTerm(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		node := c.NewNode()
		defer node.Leave()
		leased, err := lock.NewLease(node, path, time.Hour).Acquire(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		clustertest.Advance(time.Second)
		leased.SetTermEnd(time.Now().Add(-time.Millisecond))
		if leased.Context().Err() == nil {
			t.Fatal("Err() after the term = nil, want an error")
		}
		expectLost(t, leased.Held, lock.TermOver)
	})
}

// Service registrations use the session's context, and must keep reading an offline agent's cache.
func TestSessionContextDoesNotCountAsHeld(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		node := c.NewNode()
		defer node.Leave()
		mustAcquire(t, node)
		if leasectx.HeldBy(node.LastSession().Context()) {
			t.Error("HeldBy(session context) = true, want false")
		}
	})
}

func TestDoneOfHolderContextChecksLease(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		node := c.NewNode()
		defer node.Leave()
		table := node.Starvable()
		defer table.Resume()
		held := mustAcquire(t, node)
		table.Starve(time.Now().Add(clustertest.SessionTimeout))
		clustertest.Advance(9500 * time.Millisecond)
		select {
		case <-held.Context().Done():
		default:
			t.Error("Done() after the deadline is open, want it closed")
		}
	})
}

// stuckTable is a session table whose SafeUntil blocks once, after block has been set.
type stuckTable struct {
	tiers.SafeSessions
	block   atomic.Bool
	release chan struct{}
}

func (x *stuckTable) SafeUntil(id tiers.SessionID) time.Time {
	if x.block.CompareAndSwap(true, false) {
		<-x.release
	}
	return x.SafeSessions.SafeUntil(id)
}

func TestHolderContextEndsWhileSessionTableIsStuck(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		node := c.NewNode()
		defer node.Leave()
		starver := node.Starvable()
		defer starver.Resume()
		table := &stuckTable{SafeSessions: starver, release: make(chan struct{})}
		defer close(table.release)
		node.Table = table
		held := mustAcquire(t, node)
		starver.Starve(time.Now().Add(clustertest.SessionTimeout))
		clustertest.Advance(9100 * time.Millisecond)

		table.block.Store(true)
		if cause := context.Cause(held.Context()); !errors.Is(cause, session.ErrNotRenewed) {
			t.Errorf("cause = %v, want ErrNotRenewed", cause)
		}
	})
}
