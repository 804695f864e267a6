package session

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// lockedTable is a session table whose lock the test can hold, on fake time.
type lockedTable struct {
	fakeTable
	lock      chan struct{}
	touchGate atomic.Pointer[chan struct{}] // if set, Touch blocks until it is closed
}

func (x *lockedTable) Touch(tiers.SessionID) {
	if gate := x.touchGate.Load(); gate != nil {
		<-*gate
	}
}

func (x *lockedTable) SafeUntil(id tiers.SessionID) time.Time {
	x.lock <- struct{}{}
	defer func() { <-x.lock }()
	return x.fakeTable.SafeUntil(id)
}

// runWithLease calls f with a session that has a lease of 10 s, and a function that simulates a
// suspend, which fires no timer.
func runWithLease(t *testing.T, f func(*testing.T, *lockedTable, *Session, func(time.Duration))) {
	t.Helper()
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		var asleep atomic.Int64
		asleep.Store(int64(time.Hour)) // before the session
		x := &lockedTable{lock: make(chan struct{}, 1)}
		x.setSafe(time.Now().Add(10 * time.Second))
		s, err := openOn(t.Context(), nil, x, 10*time.Second,
			sleepclock.Of(func() time.Duration { return time.Duration(asleep.Load()) }))
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		f(t, x, s, func(d time.Duration) { asleep.Add(int64(d)) })
		if err := s.Abandon(t.Context(), tiers.ErrClosed); err != nil {
			t.Error(err)
		}
	})
}

func TestContextErrReportsLapseOnWaking(t *testing.T) {
	runWithLease(t, func(t *testing.T, _ *lockedTable, s *Session, suspend func(time.Duration)) {
		observed := make(chan error, 1)
		s.Observe(func(now Standing) {
			if now.Ended != nil {
				observed <- s.Context().Err() // must not wait for the observer's own return
			}
		})
		began := time.Now()
		suspend(9100 * time.Millisecond)
		if cause := context.Cause(s.Context()); !errors.Is(cause, ErrNotRenewed) {
			t.Errorf("cause on waking = %v, want ErrNotRenewed", cause)
		}
		if err := <-observed; err == nil {
			t.Error("Err() in an observer after the lapse = nil, want an error")
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("the check took %v, want no wait", took)
		}
	})
}

func TestContextErrTakesNoLockDuringLease(t *testing.T) {
	runWithLease(t, func(t *testing.T, x *lockedTable, s *Session, suspend func(time.Duration)) {
		x.lock <- struct{}{}
		defer func() { <-x.lock }()
		suspend(8900 * time.Millisecond)
		if s.Context().Err() != nil {
			t.Errorf("the session ended with %v, want it alive", context.Cause(s.Context()))
		}
	})
}

// Library code calls Err with arbitrary locks held.
func TestContextErrDoesNotDeadlockWithSessionTable(t *testing.T) {
	runWithLease(t, func(t *testing.T, x *lockedTable, s *Session, suspend func(time.Duration)) {
		// keepAlive must not wait for a mutex meanwhile, because that would stop fake time.
		gate := make(chan struct{})
		defer close(gate)
		x.touchGate.Store(&gate)
		<-time.After(time.Second)

		x.lock <- struct{}{}
		suspend(9 * time.Second)
		cause := context.Cause(s.Context())
		x.setSafe(time.Now().Add(time.Minute))
		<-x.lock
		if !errors.Is(cause, ErrNotRenewed) {
			t.Errorf("cause = %v, want ErrNotRenewed", cause)
		}
		if ended := s.Standing().Ended; !errors.Is(ended, ErrNotRenewed) {
			t.Errorf("Standing().Ended after a late renewal = %v, want ErrNotRenewed", ended)
		}
	})
}

func TestContextErrIgnoresLeaseThatIsNoLongerNeeded(t *testing.T) {
	runWithLease(t, func(t *testing.T, x *lockedTable, s *Session, suspend func(time.Duration)) {
		x.setSafe(time.Time{})
		s.Standing()
		x.lock <- struct{}{}
		defer func() { <-x.lock }()
		suspend(time.Minute)
		if s.Context().Err() != nil {
			t.Errorf("the session ended with %v, want it alive", context.Cause(s.Context()))
		}
	})
}
