package longpoll

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

type outcome struct {
	read int // the number of the read, or 0 if there was none
	err  error
}

// fixture runs groups whose checks and reads block until the test ends them.
type fixture struct {
	t       *testing.T
	groups  Groups[string, int]
	checks  chan error    // ends a check
	changes chan struct{} // ends a wait, after a successful check
	reads   chan int      // ends a read
}

func newFixture(t *testing.T) *fixture {
	return &fixture{t: t, checks: make(chan error), changes: make(chan struct{}), reads: make(chan int)}
}

func receive[T any](ctx context.Context, c <-chan T) (v T) {
	select {
	case v = <-c:
	case <-ctx.Done():
	}
	return v
}

func (f *fixture) poll(ctx context.Context, expired <-chan struct{}) <-chan outcome {
	result := make(chan outcome, 1)
	go func() {
		read, err := f.groups.Do(ctx, "key", expired, Work[int]{
			Wait: func(ctx context.Context, g *Group) error {
				if err := g.Check(func() error { return receive(ctx, f.checks) }); err != nil {
					return err
				}
				receive(ctx, f.changes)
				return ctx.Err()
			},
			Read: func(ctx context.Context) int { return receive(ctx, f.reads) },
		})
		result <- outcome{read, err}
	}()
	synctest.Wait()
	return result
}

func (f *fixture) wake() {
	f.checks <- nil
	f.changes <- struct{}{}
	synctest.Wait()
}

func (f *fixture) expect(poll <-chan outcome, want outcome) {
	f.t.Helper()
	if got := <-poll; got != want {
		f.t.Errorf("Do = %+v, want %+v", got, want)
	}
}

func TestPollDoesNotJoinReadInFlight(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.poll(t.Context(), nil), f.poll(t.Context(), nil)
		f.wake()
		late := f.poll(t.Context(), nil)
		f.reads <- 1
		f.expect(a, outcome{read: 1})
		f.expect(b, outcome{read: 1})
		if !f.groups.IsWaiting("key") {
			t.Error("IsWaiting = false, want the late poll's group")
		}
		f.wake()
		f.expect(late, outcome{}) // a single member reads for itself
	})
}

func TestGroupOutlivesItsFirstMemberAndEndsWithItsLast(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := newFixture(t)
		ctx, cancel := context.WithCancel(t.Context())
		first, b := f.poll(ctx, nil), f.poll(t.Context(), nil)
		f.wake()
		cancel()
		f.expect(first, outcome{err: context.Canceled})
		f.reads <- 1
		f.expect(b, outcome{read: 1})

		f.expect(f.poll(ctx, nil), outcome{err: context.Canceled})
		if f.groups.IsWaiting("key") {
			t.Error("IsWaiting = true after all members have left")
		}
	})
}

func TestPollIgnoresErrorOfCheckThatBeganBeforeIt(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := newFixture(t)
		older, newer := errors.New("older"), errors.New("newer")
		first, b, c := f.poll(t.Context(), nil), f.poll(t.Context(), nil), f.poll(t.Context(), nil)
		f.checks <- older
		f.expect(first, outcome{err: older})
		synctest.Wait()
		f.checks <- newer
		f.expect(b, outcome{err: newer})
		f.expect(c, outcome{err: newer})
	})
}

func TestPollExpiresOnlyAfterSuccessfulCheck(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := newFixture(t)
		expired, refused := make(chan struct{}), errors.New("refused")
		close(expired)
		first, second := f.poll(t.Context(), expired), f.poll(t.Context(), expired)
		f.checks <- refused
		f.expect(first, outcome{err: refused})
		f.checks <- nil
		f.expect(second, outcome{err: ErrExpired})
	})
}
