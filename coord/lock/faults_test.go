package lock_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

func TestSessionLossCancelsHolder(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.member(nil), c.member(nil)
		defer b.Leave()
		held := acquire(t, a)
		next := wait(t.Context(), b)
		c.expectContenders(2)
		a.Leave()
		if !next.returned() || next.err != nil {
			t.Fatalf("the waiter's Acquire is blocked or failed: %v", next.err)
		}
		if held.Context().Err() == nil {
			t.Error("two holders: the first holder's context is not canceled")
		}
		want := context.Cause(a.LastSession().Context())
		if err := context.Cause(held.Context()); !errors.Is(err, want) {
			t.Errorf("cause %v, want the session's, %v", err, want)
		}
		if err := held.Release(t.Context()); !errors.Is(err, want) {
			t.Errorf("Release of a lost lock = %v", err)
		}
		if next.held.Token() <= held.Token() {
			t.Errorf("token %d after %d, want a higher token", next.held.Token(), held.Token())
		}
		release(t, next.held)
	})
}

func TestZnodeDeletionCancelsHolder(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		held := acquire(t, m)
		c.do(0, tiers.Op{Kind: tiers.OpSetData, Path: held.Path(), Version: tiers.AnyVersion})
		if held.Context().Err() != nil {
			t.Error("a change of the znode's data canceled the holder's context")
		}
		c.remove(held.Path())
		<-held.Context().Done()
		if err := context.Cause(held.Context()); !errors.Is(err, lock.ErrLost) {
			t.Errorf("cause = %v, want ErrLost", err)
		}
		if err := held.Release(t.Context()); !errors.Is(err, lock.ErrLost) {
			t.Errorf("Release = %v, want ErrLost", err)
		}
		release(t, acquire(t, m))
	})
}

func TestWaiterRequeuesAfterLosingSessionOrZnode(t *testing.T) {
	for name, lose := range map[string]func(c *cluster, m *member){
		"session": func(_ *cluster, m *member) { m.Leave() },
		"znode":   func(c *cluster, _ *member) { c.remove(path + "/" + c.contenders()[1]) },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				a, b := c.member(nil), c.member(nil)
				defer a.Leave()
				defer b.Leave()
				held := acquire(t, a)
				w := wait(t.Context(), b)
				c.expectContenders(2)
				lost := c.contenders()[1]
				lose(c, b)
				<-time.After(time.Minute) // longer than the retry backoff
				c.expectContenders(2)
				if again := c.contenders()[1]; again == lost || w.returned() {
					t.Errorf("the waiter's znode is %s after the loss of %s, want a new znode that still waits",
						again, lost)
				}
				release(t, held)
				if !w.returned() || w.err != nil {
					t.Fatalf("Acquire is blocked or failed: %v", w.err)
				}
				release(t, w.held)
			})
		})
	}
}

// delayedSessionNode is a lock.Node that cannot open a session before the time until.
type delayedSessionNode struct {
	*member
	until time.Time
}

func (l delayedSessionNode) Session(ctx context.Context) (*session.Session, error) {
	if time.Now().Before(l.until) {
		return nil, fmt.Errorf("%w: not registered yet", tiers.ErrUnavailable)
	}
	return l.member.Session(ctx)
}

func TestAcquireRetriesUntilSessionIsAvailable(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		node := delayedSessionNode{m, time.Now().Add(time.Minute)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := lock.New(node, path).Acquire(ctx); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Acquire = %v, want ErrUnavailable", err)
		}
		held, err := lock.New(node, path).Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		release(t, held)
	})
}

func TestAcquireAndReleaseOutlastOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		held := acquire(t, m)
		w := wait(t.Context(), m)
		c.expectContenders(2)
		c.SetUnavailable(fmt.Errorf("%w: no majority", tiers.ErrUnavailable))
		late := wait(t.Context(), m)
		released := make(chan error, 1)
		go func() { released <- held.Release(t.Context()) }()
		<-time.After(time.Hour)
		if w.returned() || late.returned() {
			t.Errorf("Acquire returned during the outage: %v, %v", w.err, late.err)
		}
		c.SetUnavailable(nil)
		if err := <-released; err != nil {
			t.Errorf("Release = %v, want nil", err)
		}
		<-w.done
		if w.err != nil {
			t.Fatal(w.err)
		}
		release(t, w.held)
		<-late.done
		if late.err != nil {
			t.Fatal(late.err)
		}
		release(t, late.held)
	})
}

// unknownCreateTier reports an unknown outcome for the first create of a contender.
type unknownCreateTier struct {
	tiers.Tier
	applies     bool // whether that create takes effect
	intercepted atomic.Bool
}

func (u *unknownCreateTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Ops[0].Kind != tiers.OpCreate || txn.Ops[0].Mode != tiers.EphemeralSequential ||
		u.intercepted.Swap(true) {
		return u.Tier.Submit(ctx, txn)
	}
	if u.applies {
		_, _ = u.Tier.Submit(ctx, txn).Wait(ctx)
	}
	return tiers.Completed(tiers.Receipt{},
		&tiers.UnknownOutcomeError{Cause: errors.New("the member was restarted")})
}

func TestAcquireResolvesCreateWithUnknownOutcome(t *testing.T) {
	for _, applies := range []bool{true, false} {
		t.Run(fmt.Sprintf("applies=%v", applies), func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.do(0, tiers.Op{Kind: tiers.OpCreate, Path: "/locks", ACL: tiers.OpenACL})
				for _, p := range []string{"/locks/db", "/locks/db/users", "/locks/db/users/shards",
					path} {
					c.do(0, tiers.Op{Kind: tiers.OpCreate, Path: p, ACL: tiers.OpenACL})
				}
				m := c.member(func(inner tiers.Tier) tiers.Tier {
					return &unknownCreateTier{Tier: inner,
						applies: applies}
				})
				defer m.Leave()
				held := acquire(t, m)
				c.expectContenders(1)
				view, err := c.Read(t.Context(), tiers.Query{Path: held.Path()})
				if err != nil || held.Token() != int64(view.Stat.Czxid) {
					t.Errorf("token = %d, want the znode's czxid %v (read error: %v)",
						held.Token(), view.Stat.Czxid, err)
				}
				release(t, held)
				c.expectContenders(0)
			})
		})
	}
}

func TestCanceledAcquireDeletesZnodeOfLateCreate(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		release(t, acquire(t, m))
		resume := c.Hold()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		w := wait(ctx, m)
		<-w.done
		if !errors.Is(w.err, context.DeadlineExceeded) {
			t.Errorf("Acquire = %v, want DeadlineExceeded", w.err)
		}
		resume() // the create applies now
		c.expectContenders(0)
		release(t, acquire(t, m))
	})
}

func TestReleaseTimeoutReportsUnknownOutcome(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		held := acquire(t, m)
		w := wait(t.Context(), m)
		c.expectContenders(2)
		resume := c.Hold()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := held.Release(ctx); !errors.Is(err, tiers.ErrUnknownOutcome) ||
			!errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Release = %v, want ErrUnknownOutcome and DeadlineExceeded", err)
		}
		if held.Context().Err() == nil {
			t.Error("the holder's context is not canceled after Release")
		}
		resume()
		<-w.done
		if w.err != nil {
			t.Fatal(w.err)
		}
		release(t, held) // succeeds, because the deletion has now completed
		release(t, w.held)
	})
}

func TestReleaseContinuesInBackgroundAfterOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		held := acquire(t, m)
		c.SetUnavailable(fmt.Errorf("%w: no majority", tiers.ErrUnavailable))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := held.Release(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Release = %v, want DeadlineExceeded", err)
		}
		c.SetUnavailable(nil)
		<-time.After(time.Minute) // longer than the retry backoff
		c.expectContenders(0)
	})
}
