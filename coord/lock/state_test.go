package lock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// watchPhases collects the phases that Watch yields, and sends them when it ends.
func watchPhases(held *lock.Held) (done chan []lock.Phase) {
	done = make(chan []lock.Phase, 1)
	go func() {
		var seen []lock.Phase
		for s := range held.Watch(context.Background()) {
			seen = append(seen, s.Phase)
		}
		done <- seen
	}()
	return done
}

func wantPhases(t *testing.T, got chan []lock.Phase, want ...lock.Phase) {
	t.Helper()
	if seen := <-got; !slices.Equal(seen, want) {
		t.Errorf("the phases were %v, want %v", seen, want)
	}
}

func expectLost(t *testing.T, held *lock.Held, want lock.Reason) *lock.LostError {
	t.Helper()
	var lost *lock.LostError
	if cause := context.Cause(held.Context()); !errors.As(cause, &lost) || lost.Reason != want ||
		!errors.Is(cause, lock.ErrLost) {
		t.Fatalf("the cause is %v, want %v", cause, want)
	}
	if s := held.State(); s.Phase != lock.Lost || s.Lost != lost || !s.Until.IsZero() {
		t.Errorf("state = %+v, want Lost with the context's cause and no deadline", s)
	}
	if err := held.Release(t.Context()); !errors.Is(err, lost) {
		t.Errorf("Release = %v, want the context's cause", err)
	}
	if held.Changed() != nil {
		t.Error("Changed after the loss is not nil")
	}
	return lost
}

// expectTimeline checks that lost.Story contains the given phrases in order.
func expectTimeline(t *testing.T, lost *lock.LostError, words ...string) {
	t.Helper()
	story := lost.Story()
	rest := story
	for _, w := range words {
		_, after, found := strings.Cut(rest, w)
		if !found {
			t.Fatalf("%q is missing or out of order in the timeline:\n%s", w, story)
		}
		rest = after
	}
}

func TestPartitionMovesLockFromSafeThroughJeopardyToLost(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m, other := c.partitionableMember(), c.member(nil)
		defer m.Leave()
		defer other.Leave()
		held := acquire(t, m)
		seen := watchPhases(held)
		<-time.After(time.Minute)
		if s := held.State(); s.Phase != lock.Safe || time.Since(s.Renewed) > time.Second ||
			time.Until(s.Until) < 8*time.Second {
			t.Errorf("state with regular renewals = %+v, want Safe and recently renewed", s)
		}
		next := wait(t.Context(), other)
		c.expectContenders(2)

		m.renewals.setPartitioned(true)
		cut := time.Now()
		<-held.Changed()
		if s := held.State(); s.Phase != lock.InJeopardy || time.Since(cut) > 4*time.Second ||
			!s.Since.Equal(time.Now()) {
			t.Errorf("%v into the partition, state = %+v, want InJeopardy within 4s",
				time.Since(cut), s)
		}
		m.renewals.setPartitioned(false)
		<-held.Changed()
		if s := held.State(); s.Phase != lock.Safe {
			t.Errorf("state after renewals resumed = %+v, want Safe", s)
		}

		m.renewals.setPartitioned(true)
		<-held.Changed()
		until := held.State().Until
		<-held.Context().Done()
		if !time.Now().Equal(until) || next.returned() {
			t.Errorf("the context was canceled %v after State.Until with the waiter granted = %v, want 0s and false",
				time.Since(until), next.returned())
		}
		lost := expectLost(t, held, lock.NotRenewed)
		if !errors.Is(lost, session.ErrNotRenewed) || !errors.Is(lost, tiers.ErrSessionExpired) ||
			lost.Token != held.Token() {
			t.Errorf("cause = %#v, want ErrNotRenewed, ErrSessionExpired and the holder's token",
				lost)
		}
		expectTimeline(t, lost, "lost after 1m", "acquired with token", "in jeopardy", "safe again",
			"in jeopardy", "the last acknowledged", "lost: no quorum")
		wantPhases(t, seen, lock.Safe, lock.InJeopardy, lock.Safe, lock.InJeopardy, lock.Lost)

		<-next.done // the session has expired in the cluster
		if next.err != nil || time.Since(until) < 500*time.Millisecond {
			t.Errorf("the waiter acquired %v after the holder's deadline with error %v, want at least 500ms and nil",
				time.Since(until), next.err)
		}
		release(t, next.held)
	})
}

// State must detect an expired lease itself, because after a long process pause it can run before
// any timer fires.
func TestStateReportsLossAfterProcessPause(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.partitionableMember()
		defer m.Leave()
		held := acquire(t, m)
		m.renewals.mu.Lock() // simulate a pause of the renewal goroutine
		m.renewals.last = time.Now().Add(-time.Hour)
		m.renewals.mu.Unlock()
		if s := held.State(); s.Phase != lock.Lost || s.Lost.Reason != lock.NotRenewed {
			t.Errorf("state = %+v, want Lost with reason NotRenewed", s)
		}
		if held.Context().Err() == nil {
			t.Error("the lock is lost, but its context is not canceled")
		}
		expectLost(t, held, lock.NotRenewed)
	})
}

func TestReleasedLockIsNotReportedAsLost(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.partitionableMember()
		defer m.Leave()
		held := acquire(t, m)
		seen := watchPhases(held)
		synctest.Wait()
		release(t, held)
		wantPhases(t, seen, lock.Safe, lock.Released)
		if s := held.State(); s.Phase != lock.Released || s.Lost != nil {
			t.Errorf("state = %+v, want Released", s)
		}
	})
}

func TestLostErrorReportsReason(t *testing.T) {
	for name, x := range map[string]struct {
		lose func(c *cluster, m *member, held *lock.Held)
		want lock.Reason
	}{
		"the znode is deleted": {func(c *cluster, _ *member, held *lock.Held) {
			c.remove(held.Path())
		}, lock.Deleted},
		"the session is closed": {func(_ *cluster, m *member, _ *lock.Held) { m.Leave() },
			lock.Closed},
		"the cluster expires the session": {func(c *cluster, m *member, _ *lock.Held) {
			c.Sessions.End(m.LastSession().ID())
		}, lock.Deleted},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				m := c.member(nil)
				defer m.Leave()
				held := acquire(t, m)
				<-time.After(3 * time.Second)
				x.lose(c, m, held)
				<-held.Context().Done()
				expectTimeline(t, expectLost(t, held, x.want), "after 3s", "acquired", "lost: "+x.want.String())
			})
		})
	}
}

func TestYieldPolicyDeterminesWhenLockIsLost(t *testing.T) {
	for name, x := range map[string]struct {
		option lock.Option
		want   lock.Reason
		after  time.Duration // from the start of the partition, to within a second
	}{
		"at expiry":     {lock.YieldAtExpiry(), lock.NotRenewed, 9 * time.Second},
		"on disconnect": {lock.YieldOnDisconnect(), lock.Disconnected, 3500 * time.Millisecond},
		"after a grace": {lock.YieldAfter(2 * time.Second), lock.GraceOver,
			5500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				m := c.partitionableMember()
				defer m.Leave()
				held, err := lock.New(m, path, x.option).Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Minute)
				m.renewals.setPartitioned(true)
				cut := time.Now()
				<-held.Context().Done()
				if took := time.Since(cut); took < x.after-time.Second ||
					took > x.after+time.Second {
					t.Errorf("yielded %v into the partition, want about %v", took, x.after)
				}
				expectTimeline(t, expectLost(t, held, x.want), "acquired", "in jeopardy",
					"lost: "+x.want.String())
				m.renewals.setPartitioned(false)
				<-time.After(11 * time.Second)
				c.expectContenders(0)
			})
		})
	}
}

func TestYieldGracePeriodRestartsAfterRecovery(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.partitionableMember()
		defer m.Leave()
		held, err := lock.New(m, path, lock.YieldAfter(2*time.Second)).Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for range 5 { // short partitions whose total exceeds the grace period
			m.renewals.setPartitioned(true)
			<-held.Changed()
			if s := held.State(); s.Phase != lock.InJeopardy ||
				!s.Until.Equal(time.Now().Add(2*time.Second)) {
				t.Fatalf("state during a partition = %+v, want InJeopardy for 2s", s)
			}
			<-time.After(time.Second)
			m.renewals.setPartitioned(false)
			<-held.Changed()
			if s := held.State(); s.Phase != lock.Safe {
				t.Fatalf("state after a partition = %+v, want Safe", s)
			}
		}
		<-time.After(time.Minute)
		release(t, held)
	})
}

func TestAcquireWithYieldOnDisconnectFailsWhileRenewalsAreOverdue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.partitionableMember()
		defer m.Leave()
		release(t, acquire(t, m)) // opens the session
		m.renewals.setPartitioned(true)
		<-time.After(5 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := lock.New(m, path, lock.YieldOnDisconnect()).Acquire(ctx); !errors.Is(err,
			lock.ErrLost) && !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Acquire while in jeopardy = %v, want ErrLost or DeadlineExceeded", err)
		}
		c.expectContenders(0)
		m.renewals.setPartitioned(false)
		held, err := lock.New(m, path, lock.YieldOnDisconnect()).Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		release(t, held)
	})
}

func TestConsecutiveHealthCheckFailuresReleaseLock(t *testing.T) {
	errUnhealthy := errors.New("the disk is full")
	for name, check := range map[string]func(ctx context.Context) error{
		"it fails":   func(context.Context) error { return errUnhealthy },
		"it hangs":   func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
		"it is slow": func(ctx context.Context) error { <-time.After(time.Minute); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				m, other := c.member(nil), c.member(nil)
				defer m.Leave()
				defer other.Leave()
				calls := 0 // health checks do not run concurrently
				healthy := func(ctx context.Context) error {
					calls++
					if calls == 1 || calls == 3 { // two failures that are not consecutive
						return errUnhealthy
					} else if calls < 5 {
						return nil
					}
					return check(ctx)
				}
				held, err := lock.New(m, path,
					lock.Healthy(healthy, time.Second, 3)).Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				next := wait(t.Context(), other)
				<-next.done // the unhealthy holder has yielded, but keeps its session
				if next.err != nil || m.LastSession().Context().Err() != nil {
					t.Fatalf("the waiter's Acquire = %v and the holder's session error = %v, want both nil",
						next.err, m.LastSession().Context().Err())
				}
				lost := expectLost(t, held, lock.Unhealthy)
				if name == "it fails" && !errors.Is(lost, errUnhealthy) {
					t.Errorf("cause = %v, want it to wrap the health check's error", lost)
				}
				expectTimeline(t, lost, "(1 of 3): the disk is full", "(1 of 3): the disk is full",
					"(1 of 3)", "(2 of 3)", "(3 of 3)", "lost: "+fmt.Sprint(lock.Unhealthy))
				release(t, next.held)
			})
		})
	}
}

func TestTruncatedTimelineKeepsFirstAndLastEvents(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.partitionableMember()
		defer m.Leave()
		held := acquire(t, m)
		for range 100 {
			for _, off := range []bool{true, false} {
				m.renewals.setPartitioned(off)
				<-held.Changed()
			}
		}
		c.remove(held.Path())
		lost := expectLost(t, held, lock.Deleted)
		if len(lost.Timeline) > 40 {
			t.Errorf("the timeline has %d events, want at most 40", len(lost.Timeline))
		}
		expectTimeline(t, lost, "acquired", "in jeopardy", "safe again", "lost:")
	})
}

// hangOnce returns a health check whose first call returns shortly after its timeout.
func hangOnce() func(context.Context) error {
	var hung atomic.Bool
	return func(ctx context.Context) error {
		if !hung.Swap(true) {
			<-ctx.Done()
			<-time.After(time.Millisecond)
		}
		return ctx.Err()
	}
}

func TestHealthCheckTimeoutCountsAsOneFailure(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		held, err := lock.New(m, path, lock.Healthy(hangOnce(), time.Second, 2)).Acquire(t.Context())
		noError(t, err)
		<-time.After(10 * time.Second)
		if err := held.Release(t.Context()); err != nil {
			t.Errorf("Release() after one timeout = %v, want nil", err)
		}
	})
}
