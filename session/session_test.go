package session

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// fakeTable is a session table with one session, whose renewals the test controls.
type fakeTable struct {
	tiers.Sessions
	mu         sync.Mutex
	disconnect func(error)
	safe       time.Time // guarded by mu
	touched    int       // guarded by mu
	detached   bool      // guarded by mu
	closeErr   error     // returned by Close
}

func (x *fakeTable) Open(
	_ context.Context, timeout time.Duration, disconnect func(error),
) (tiers.Lease, error) {
	x.disconnect = disconnect
	return tiers.Lease{ID: 5, Timeout: timeout}, nil
}

func (x *fakeTable) SafeUntil(tiers.SessionID) time.Time {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.safe
}

func (x *fakeTable) setSafe(at time.Time) {
	x.mu.Lock()
	x.safe = at
	x.mu.Unlock()
}

func (x *fakeTable) Touch(tiers.SessionID) {
	x.mu.Lock()
	x.touched++
	x.mu.Unlock()
}

func (x *fakeTable) touches() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.touched
}

func (x *fakeTable) Detach(tiers.Lease) {
	x.mu.Lock()
	x.detached = true
	x.mu.Unlock()
}

func (x *fakeTable) Close(context.Context, tiers.Lease) *tiers.Pending {
	return tiers.Completed(tiers.Receipt{}, x.closeErr)
}

func runWithSession(t *testing.T, f func(t *testing.T, x *fakeTable, s *Session)) {
	t.Helper()
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		x := new(fakeTable)
		s, err := Open(t.Context(), nil, x, 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		f(t, x, s)
		if err := s.Abandon(t.Context(), tiers.ErrClosed); err != nil {
			t.Error(err)
		}
	})
}

func TestSessionWithoutEphemeralsNeedsNoRenewal(t *testing.T) {
	runWithSession(t, func(t *testing.T, x *fakeTable, s *Session) {
		<-time.After(time.Hour)
		if err := s.Context().Err(); err != nil {
			t.Errorf("the session ended with %v, want it alive", context.Cause(s.Context()))
		}
		if n := x.touches(); n < 3600/10*3 {
			t.Errorf("heartbeats in one hour = %d, want at least three per timeout", n)
		}
	})
}

func TestContextEndsBeforeUnrenewedSessionCanExpire(t *testing.T) {
	runWithSession(t, func(t *testing.T, x *fakeTable, s *Session) {
		for range 20 {
			x.setSafe(time.Now().Add(10 * time.Second))
			<-time.After(time.Second)
		}
		if s.Context().Err() != nil {
			t.Fatalf("the session ended with %v while it was being renewed", context.Cause(s.Context()))
		}
		safe := x.SafeUntil(5) // renewals stop here
		<-s.Context().Done()
		if left := time.Until(safe); left < 500*time.Millisecond || left > time.Second {
			t.Errorf("the context ended %v before the deadline, want 500ms to 1s", left)
		}
		if cause := context.Cause(s.Context()); !errors.Is(cause, tiers.ErrSessionExpired) {
			t.Errorf("context cause = %v, want ErrSessionExpired", cause)
		}
		synctest.Wait()
		touched := x.touches()
		<-time.After(time.Minute)
		if x.touches() != touched {
			t.Error("heartbeats continued after the context ended")
		}
	})
}

func TestDisconnectCancelsSessionGoroutines(t *testing.T) {
	runWithSession(t, func(t *testing.T, x *fakeTable, s *Session) {
		ran := make(chan error, 1)
		s.Go(func(ctx context.Context) {
			<-ctx.Done()
			ran <- context.Cause(ctx)
		})
		x.disconnect(tiers.ErrSessionExpired)
		if cause := <-ran; !errors.Is(cause, tiers.ErrSessionExpired) {
			t.Errorf("context cause = %v, want ErrSessionExpired", cause)
		}
	})
}

func TestCloseEndsSessionEvenIfTableFails(t *testing.T) {
	runWithSession(t, func(t *testing.T, x *fakeTable, s *Session) {
		x.closeErr = tiers.ErrUnavailable
		if err := s.Close(t.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Close() = %v, want ErrUnavailable", err)
		}
		if cause := context.Cause(s.Context()); !errors.Is(cause, tiers.ErrClosed) {
			t.Errorf("context cause = %v, want ErrClosed", cause)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Errorf("second Close() = %v, want nil", err)
		}
		s.Go(func(context.Context) { t.Error("Go ran a function after Close") })
	})
}

func TestCloseHonorsDeadlineWhileGoroutineIsStuck(t *testing.T) {
	runWithSession(t, func(t *testing.T, x *fakeTable, s *Session) {
		release := make(chan struct{})
		s.Go(func(context.Context) { <-release })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		begin := time.Now()
		err := s.Close(ctx)
		if took := time.Since(begin); took != time.Second ||
			!errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(),
			"after its timeout") {
			t.Errorf("Close() returned after %v with %v, want DeadlineExceeded after 1s", took, err)
		}
		if s.Context().Err() == nil {
			t.Error("the session's context is still active after Close")
		}
		close(release)
	})
}

// Closing the session in the cluster grants its locks to other clients.
func TestCloseWaitsForLockHoldersUntilHandoverTimeout(t *testing.T) {
	const timeout = 4 * time.Second
	for _, test := range []struct{ work, want time.Duration }{
		{time.Second, time.Second}, {time.Minute, timeout / 2},
	} {
		faketime.Test(t, func(t *testing.T) {
			x := &resumableTable{closed: make(chan time.Time, 1)}
			s, err := Open(t.Context(), nil, x, timeout)
			if err != nil {
				t.Fatal(err)
			}
			for _, work := range []time.Duration{test.work / 10, test.work} {
				working, stop := context.WithTimeout(t.Context(), work)
				defer stop()
				s.Holds(working)
			}
			begun := time.Now()
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := (<-x.closed).Sub(begun); got != test.want {
				t.Errorf("with a holder that stops after %v, the session was closed after %v, want %v",
					test.work, got, test.want)
			}
		})
	}
}

func TestAbandonWithNilCauseEndsSession(t *testing.T) {
	s, err := Open(t.Context(), nil, new(fakeTable), 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer s.terminate(tiers.ErrClosed) // stops the heartbeats if Abandon has not

	// Fake time would not advance while the heartbeats are in a busy loop.
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := s.Abandon(ctx, nil); err != nil {
		t.Errorf("Abandon() = %v, want nil", err)
	}
	if ended := s.Standing().Ended; !errors.Is(ended, context.Canceled) {
		t.Errorf("Standing().Ended = %v, want context.Canceled", ended)
	}
}
