package cleanup

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// fakeSession runs tasks until end is called.
type fakeSession struct {
	ctx   context.Context
	end   context.CancelCauseFunc
	tasks sync.WaitGroup
}

func (s *fakeSession) Context() context.Context   { return s.ctx }
func (s *fakeSession) Go(f func(context.Context)) { s.tasks.Go(func() { f(s.ctx) }) }

func withSession(t *testing.T, test func(t *testing.T, s *fakeSession)) {
	faketime.Test(t, func(t *testing.T) {
		s := new(fakeSession)
		s.ctx, s.end = context.WithCancelCause(NewContext())
		defer s.tasks.Wait()
		defer s.end(tiers.ErrClosed)
		test(t, s)
	})
}

// taking returns a deletion that succeeds after the given time, even if the session has ended.
func taking(d time.Duration) func(context.Context) error {
	return func(context.Context) error {
		<-time.After(d)
		return nil
	}
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestTaskRetriesUntilDefiniteResultAfterCallerGivesUp(t *testing.T) {
	for name, c := range map[string]struct{ transient, result error }{
		"unavailable":     {tiers.ErrUnavailable, nil},
		"unknown outcome": {tiers.ErrUnknownOutcome, nil},
		"session moved":   {tiers.ErrSessionMoved, nil},
		"denied":          {tiers.ErrUnavailable, tiers.ErrNoAuth},
	} {
		t.Run(name, func(t *testing.T) {
			withSession(t, func(t *testing.T, s *fakeSession) {
				began := time.Now()
				task := Start(s, "/a", func(context.Context) error {
					if time.Since(began) < time.Minute {
						return c.transient
					}
					return c.result
				})
				err := task.Wait(within(t, time.Second))
				for _, want := range []error{tiers.ErrUnknownOutcome, context.DeadlineExceeded, c.transient} {
					if !errors.Is(err, want) {
						t.Errorf("Wait during the outage = %v, want it to match %q", err, want)
					}
				}
				if task.Failed() {
					t.Error("Failed during the outage = true, want false")
				}
				if err := task.Wait(within(t, time.Hour)); !errors.Is(err, c.result) {
					t.Errorf("Wait after the outage = %v, want %v", err, c.result)
				}
				if got, want := task.Failed(), c.result != nil; got != want {
					t.Errorf("Failed = %t, want %t", got, want)
				}
			})
		})
	}
}

func TestWaitReportsEndOfSessionUnlessTaskHasSucceeded(t *testing.T) {
	withSession(t, func(t *testing.T, s *fakeSession) {
		retrying := Start(s, "/a", func(context.Context) error { return tiers.ErrUnavailable })
		slow := Start(s, "/b", taking(time.Minute))
		time.AfterFunc(time.Second, func() { s.end(tiers.ErrSessionExpired) })
		if err := slow.Wait(t.Context()); err != tiers.ErrSessionExpired {
			t.Errorf("Wait for a request in flight = %v, want ErrSessionExpired", err)
		}
		s.tasks.Wait()
		if err := retrying.Wait(t.Context()); err != tiers.ErrSessionExpired {
			t.Errorf("Wait for an abandoned task = %v, want ErrSessionExpired", err)
		}
		if err := slow.Wait(within(t, 0)); err != nil {
			t.Errorf("Wait for a successful task = %v, want nil", err)
		}
	})
}

func TestTasksOfOnePathRunInOrderAndAwaitWaitsForAll(t *testing.T) {
	withSession(t, func(t *testing.T, s *fakeSession) {
		began := time.Now()
		var finished atomic.Int32
		for i := range int32(3) {
			Start(s, "/a", func(context.Context) error {
				if n := finished.Load(); n != i {
					t.Errorf("task %d started after %d others had finished, want %d", i, n, i)
				}
				<-time.After(time.Minute)
				finished.Add(1)
				return tiers.ErrNoAuth
			})
		}
		if err := Await(within(t, time.Second), s, "/other"); err != nil {
			t.Errorf("Await of another path = %v, want nil", err)
		}
		if err := Await(within(t, 90*time.Second), s, "/a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Await with a short deadline = %v, want DeadlineExceeded", err)
		}
		err := Await(t.Context(), s, "/a")
		if took := time.Since(began); err != nil || took != 3*time.Minute {
			t.Errorf("Await = %v after %v, want nil after all three tasks", err, took)
		}
		if n := len(pendingOf(s).byPath); n != 0 {
			t.Errorf("the session retains %d finished tasks, want 0", n)
		}
	})
}

func TestReleasePendingForReportsOldestUnfinishedRelease(t *testing.T) {
	withSession(t, func(t *testing.T, s *fakeSession) {
		Start(s, "/registration", taking(time.Minute))
		<-time.After(time.Second)
		StartRelease(s, "/a", taking(3*time.Second))
		<-time.After(time.Second)
		StartRelease(s, "/b", taking(3*time.Second))
		for i, want := range []time.Duration{2 * time.Second, 2 * time.Second, 0} {
			<-time.After(time.Second)
			synctest.Wait()
			if got := ReleasePendingFor(s); got != want {
				t.Errorf("ReleasePendingFor %d s after the second release = %v, want %v", i+1, got, want)
			}
		}
	})
}
