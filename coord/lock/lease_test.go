package lock_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

func lease(t *testing.T, l *lock.Lease, data string) *lock.Leased {
	t.Helper()
	leased, err := l.Acquire(t.Context(), []byte(data))
	if err != nil {
		t.Fatal(err)
	}
	return leased
}

func TestLeaseLastsWhileRenewed(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m, other := c.member(nil), c.member(nil)
		defer m.Leave()
		defer other.Leave()
		l, theirs := lock.NewLease(m, path, time.Minute), lock.NewLease(other, path, time.Minute)
		if _, err := theirs.Holder(t.Context()); !errors.Is(err, lock.ErrFree) {
			t.Errorf("Holder of an unused lease: %v, want ErrFree", err)
		}
		leased := lease(t, l, "10.0.0.5:9090")
		granted := time.Now()
		expectHolder := func(data string, renewed time.Time) {
			t.Helper()
			got, err := theirs.Holder(t.Context())
			if err != nil || string(got.Data) != data || got.Token != leased.Token() ||
				got.Session != m.LastSession().ID() ||
				!got.Renewed.Equal(renewed) || !got.Until.Equal(renewed.Add(time.Minute)) {
				t.Errorf("Holder = %+v, %v, want data %q renewed at %v", got, err, data, renewed)
			}
		}
		expectHolder("10.0.0.5:9090", granted)
		if _, err := theirs.TryAcquire(t.Context(), nil); !errors.Is(err, lock.ErrHeld) {
			t.Errorf("TryAcquire = %v, want ErrHeld", err)
		}
		for range 5 { // lasts much longer than one term
			<-time.After(40 * time.Second)
			if err := leased.Renew(t.Context()); err != nil {
				t.Fatal(err)
			}
			expectHolder("10.0.0.5:9090", time.Now())
		}
		if err := leased.Update(t.Context(), []byte("10.0.0.5:9091")); err != nil {
			t.Fatal(err)
		}
		expectHolder("10.0.0.5:9091", time.Now())
		<-time.After(30 * time.Second)
		if err := leased.Renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		expectHolder("10.0.0.5:9091", time.Now())
		// Without further renewals the session would expire before the term, so it determines
		// Until.
		if s := leased.State(); s.Phase != lock.Safe ||
			!s.Until.Equal(m.LastSession().Standing().Until) {
			t.Errorf("state = %+v, want Safe until the session's deadline", s)
		}

		var next *lock.Leased
		done := make(chan error, 1)
		go func() {
			var err error
			next, err = theirs.Acquire(t.Context(), []byte("next"))
			done <- err
		}()
		c.expectContenders(2)
		last := time.Now() // the lease is no longer renewed, but the session stays alive
		<-leased.Context().Done()
		if took := time.Since(last); took != time.Minute {
			t.Errorf("the lease expired %v after the last renewal, want 1m", took)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if got, err := l.Holder(t.Context()); err != nil || string(got.Data) != "next" ||
			!got.Renewed.Equal(time.Now()) {
			t.Errorf("Holder = %+v, %v, want the next holder with a term that starts at the grant",
				got, err)
		}
		if err := leased.Renew(t.Context()); !errors.Is(err, lock.ErrLost) {
			t.Errorf("Renew of a lost lease = %v, want ErrLost", err)
		}
		expectTimeline(t, expectLost(t, leased.Held, lock.TermOver), "acquired", "lost: "+lock.TermOver.String())
		release(t, next.Held)
		if err := next.Renew(t.Context()); !errors.Is(err, lock.ErrReleased) {
			t.Errorf("Renew after Release = %v, want ErrReleased", err)
		}
		if _, err := l.Holder(t.Context()); !errors.Is(err, lock.ErrFree) {
			t.Errorf("Holder of a released lease: %v, want ErrFree", err)
		}
	})
}

func TestLeaseExpiresWhileRenewIsBlocked(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		leased := lease(t, lock.NewLease(m, path, time.Minute), "")
		c.SetUnavailable(fmt.Errorf("%w: no majority", tiers.ErrUnavailable))
		began := time.Now()
		<-time.After(10 * time.Second)
		if err := leased.Renew(t.Context()); !errors.Is(err, lock.ErrLost) ||
			time.Since(began) != time.Minute {
			t.Errorf("Renew = %v after %v, want ErrLost after 1m", err, time.Since(began))
		}
		c.SetUnavailable(nil)
		<-time.After(time.Minute)
		c.expectContenders(0)
		expectLost(t, leased.Held, lock.TermOver)
	})
}

func TestFailedRenewDoesNotExtendLease(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		leased := lease(t, lock.NewLease(m, path, time.Minute), "")
		began := time.Now()
		<-time.After(10 * time.Second)
		c.SetUnavailable(fmt.Errorf("%w: no majority", tiers.ErrUnavailable))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := leased.Renew(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Renew = %v, want DeadlineExceeded", err)
		}
		c.SetUnavailable(nil)
		<-leased.Context().Done()
		if took := time.Since(began); took != time.Minute {
			t.Errorf("after a failed renewal, the lease lasted %v, want 1m", took)
		}
		expectLost(t, leased.Held, lock.TermOver)
	})
}

func TestRenewOfDeletedLeaseReportsLoss(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		leased := lease(t, lock.NewLease(m, path, time.Minute), "")
		c.remove(leased.Path())
		if err := leased.Renew(t.Context()); !errors.Is(err, lock.ErrLost) {
			t.Errorf("Renew = %v, want ErrLost", err)
		}
		expectLost(t, leased.Held, lock.Deleted)
	})
}

func TestLeaseRejectsZeroTermAndWaitsForMutex(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		if _, err := lock.NewLease(m, path, 0).Acquire(t.Context(), nil); !errors.Is(err,
			tiers.ErrBadArguments) {
			t.Errorf("Acquire with a zero term = %v, want ErrBadArguments", err)
		}
		held := acquire(t, m) // a Mutex at the same path excludes the lease
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := lock.NewLease(m, path, time.Minute).Acquire(ctx, nil); !errors.Is(err,
			context.DeadlineExceeded) {
			t.Errorf("Acquire = %v, want DeadlineExceeded", err)
		}
		c.expectContenders(1)
		release(t, held)
	})
}

// noSetDataTier rejects every setData as unavailable.
type noSetDataTier struct{ tiers.Tier }

func (r noSetDataTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Ops[0].Kind == tiers.OpSetData {
		return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
	}
	return r.Tier.Submit(ctx, txn)
}

// The contender reaches the head of the queue, but cannot record the start of its term.
func TestLeaseIsNotGrantedUntilTermIsStored(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(func(inner tiers.Tier) tiers.Tier { return noSetDataTier{inner} })
		defer m.Leave()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := lock.NewLease(m, path, time.Minute).Acquire(ctx, nil); !errors.Is(err,
			context.DeadlineExceeded) {
			t.Errorf("Acquire = %v, want DeadlineExceeded", err)
		}
		c.expectContenders(0)
		if _, err := lock.NewLease(m, path, time.Second).Acquire(t.Context(), nil); !errors.Is(err,
			lock.ErrLost) {
			t.Errorf("Acquire whose term expired before it was stored = %v, want ErrLost", err)
		}
		c.expectContenders(0)
	})
}

// slowSetDataTier delays every setData.
type slowSetDataTier struct {
	tiers.Tier
	delay time.Duration
}

func (s slowSetDataTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	p := s.Tier.Submit(ctx, txn)
	if txn.Ops[0].Kind == tiers.OpSetData {
		time.Sleep(s.delay)
	}
	return p
}

// Other clients see the term start with the write, so a slow response must not extend it.
func TestLeaseTermStartsWhenRenewIsCalled(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(func(inner tiers.Tier) tiers.Tier { return slowSetDataTier{inner, time.Second} })
		defer m.Leave()
		leased := lease(t, lock.NewLease(m, path, time.Minute), "")
		called := time.Now()
		if err := leased.Renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-leased.Context().Done()
		if took := time.Since(called); took != time.Minute {
			t.Errorf("the lease expired %v after the call to Renew, want 1m", took)
		}
		expectLost(t, leased.Held, lock.TermOver)
	})
}
