package session

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestObserverSeesLateRenewalAndExpiry(t *testing.T) {
	runWithSession(t, func(t *testing.T, x *fakeTable, s *Session) {
		var observed []Standing // appended by keepAlive, Standing and Observe
		stop := s.Observe(func(now Standing) {
			if now.Ended != nil && s.Context().Err() != nil {
				t.Error("the observer saw the end after the context was canceled, want it before")
			}
			observed = append(observed, now)
		})
		defer stop()
		if len(observed) != 1 || !observed[0].Renewed.IsZero() || observed[0].Late {
			t.Fatalf("initial notifications = %+v, want one without a renewal", observed)
		}
		renewed := time.Now()
		x.setSafe(renewed.Add(10 * time.Second))
		if now := s.Standing(); !now.Renewed.Equal(renewed) ||
			!now.Until.Equal(renewed.Add(9*time.Second)) || now.Late {
			t.Errorf("Standing() after a renewal = %+v, want it valid for 9s and not late", now)
		}
		<-time.After(5 * time.Second)
		if now := s.Standing(); len(observed) != 2 || !observed[1].Late || !now.Late {
			t.Errorf("Standing() after 5s = %+v with notifications %+v, want a second, late one",
				now, observed)
		}
		x.setSafe(time.Now().Add(10 * time.Second))
		if now := s.Standing(); len(observed) != 3 || observed[2].Late || now.Late {
			t.Errorf("Standing() after another renewal = %+v with notifications %+v, want a third, timely one", now, observed)
		}
		unsubscribe := s.Observe(func(Standing) {})
		unsubscribe()
		<-s.Context().Done()
		if last := observed[len(observed)-1]; len(observed) != 5 || !errors.Is(last.Ended, ErrNotRenewed) ||
			!errors.Is(s.Standing().Ended, tiers.ErrSessionExpired) {
			t.Errorf("notifications = %+v, want five, ending with ErrNotRenewed", observed)
		}
		ended := false
		s.Observe(func(now Standing) { ended = now.Ended != nil })()
		if !ended {
			t.Error("an observer that subscribed after the end was not notified of it")
		}
	})
}

// After a failed registration the session owns nothing, so late renewals no longer matter.
func TestStandingResetsWhenSessionOwnsNothing(t *testing.T) {
	runWithSession(t, func(t *testing.T, x *fakeTable, s *Session) {
		x.setSafe(time.Now().Add(10 * time.Second))
		<-time.After(5 * time.Second)
		if now := s.Standing(); !now.Late {
			t.Errorf("Standing() without renewals = %+v, want late", now)
		}
		x.setSafe(time.Time{})
		<-time.After(time.Hour)
		if now := s.Standing(); now != (Standing{}) || s.Context().Err() != nil {
			t.Errorf("Standing() without ephemerals = %+v, want the zero value and a live session", now)
		}
	})
}

// The context ends if the machine is suspended beyond the lease, but survives a short suspension.
func TestSystemSleepCountsAgainstLease(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var asleep time.Duration
		x := new(fakeTable)
		x.setSafe(time.Now().Add(10 * time.Second)) // a session without a lease is polled less often
		s, err := openOn(t.Context(), nil, x, 10*time.Second, sleepclock.Of(func() time.Duration {
			x.mu.Lock()
			defer x.mu.Unlock()
			return asleep
		}))
		if err != nil {
			t.Fatal(err)
		}
		sleep := func(d time.Duration) {
			x.mu.Lock()
			asleep += d
			x.mu.Unlock()
		}
		sleep(3 * time.Second)
		if now := s.Standing(); now.Ended != nil || time.Until(now.Until) != 6*time.Second {
			t.Errorf("Standing() after 3s of sleep = %+v, want 6s left", now)
		}
		<-time.After(time.Second)
		x.setSafe(time.Now().Add(10 * time.Second)) // a renewal after waking
		if now := s.Standing(); time.Until(now.Until) != 9*time.Second {
			t.Errorf("Standing() after a renewal = %+v, want 9s left", now)
		}
		sleep(5 * time.Second)
		sleep(5 * time.Second)
		<-time.After(time.Second) // the session must notice without a call to Standing
		if !errors.Is(context.Cause(s.Context()), ErrNotRenewed) {
			t.Errorf("context cause after 10s of sleep = %v, want ErrNotRenewed",
				context.Cause(s.Context()))
		}
		if err := s.Abandon(t.Context(), tiers.ErrClosed); err != nil {
			t.Error(err)
		}
	})
}

// A member reports that a session owns nothing once its lock's znode is deleted, possibly before
// the holder learns of the deletion.
func TestLeaseStaysInForceWhileLockIsHeld(t *testing.T) {
	runWithSession(t, func(t *testing.T, x *fakeTable, s *Session) {
		x.setSafe(time.Now().Add(10 * time.Second))
		want := s.Standing().Until
		s.Holds(s.Context())
		x.setSafe(time.Time{})
		if got := s.Standing().Until; !got.Equal(want) {
			t.Errorf("Standing().Until without ephemerals = %v, want %v", got, want)
		}
		<-time.After(time.Until(want) + time.Millisecond)
		if cause := context.Cause(s.Context()); !errors.Is(cause, ErrNotRenewed) {
			t.Errorf("context cause after the lease = %v, want ErrNotRenewed", cause)
		}
	})
}
