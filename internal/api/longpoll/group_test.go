package longpoll

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

type outcome struct {
	read, members int
	err           error
}

// fixture runs groups whose waits and reads block until the test ends them.
type fixture struct {
	t      *testing.T
	groups Groups[string, outcome]
	waits  chan error // ends a wait
	reads  chan int   // ends a read
}

func newFixture(t *testing.T) *fixture {
	return &fixture{t: t, waits: make(chan error), reads: make(chan int)}
}

func receive[T any](ctx context.Context, c <-chan T) (v T) {
	select {
	case v = <-c:
	case <-ctx.Done():
	}
	return v
}

func (f *fixture) poll(ctx context.Context) <-chan outcome {
	result := make(chan outcome, 1)
	go func() {
		o, err := f.groups.Do(ctx, "key", Work[outcome]{
			Wait: func(ctx context.Context) error { return receive(ctx, f.waits) },
			Read: func(ctx context.Context, members int) (outcome, error) {
				return outcome{read: receive(ctx, f.reads), members: members}, nil
			},
		})
		o.err = err
		result <- o
	}()
	synctest.Wait()
	return result
}

func (f *fixture) wake() {
	f.waits <- nil
	synctest.Wait()
}

func (f *fixture) expect(poll <-chan outcome, want outcome) {
	f.t.Helper()
	if got := <-poll; got != want {
		f.t.Errorf("Do = %+v, want %+v", got, want)
	}
}

func TestPollsThatArriveDuringReadShareNextOne(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.poll(t.Context()), f.poll(t.Context())
		f.wake()
		late := f.poll(t.Context())
		f.wake()
		later := f.poll(t.Context())
		f.reads <- 1
		f.expect(a, outcome{read: 1, members: 2})
		f.expect(b, outcome{read: 1, members: 2})
		synctest.Wait()
		last := f.poll(t.Context())
		f.wake()
		f.reads <- 2
		f.expect(late, outcome{read: 2, members: 2})
		f.expect(later, outcome{read: 2, members: 2})
		f.reads <- 3
		f.expect(last, outcome{read: 3, members: 1})
	})
}

func TestGroupOutlivesItsFirstMemberAndEndsWithItsLast(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := newFixture(t)
		ctx, cancel := context.WithCancel(t.Context())
		first, b := f.poll(ctx), f.poll(t.Context())
		f.wake()
		cancel()
		f.expect(first, outcome{err: context.Canceled})
		f.reads <- 1
		f.expect(b, outcome{read: 1, members: 2})

		ctx, cancel = context.WithCancel(t.Context())
		only := f.poll(ctx)
		cancel()
		f.expect(only, outcome{err: context.Canceled})
		if n := len(f.groups.latest); n != 0 {
			t.Errorf("groups = %d after all members have left, want 0", n)
		}
	})
}

func TestFailedWaitSkipsRead(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, failure := newFixture(t), errors.New("failure")
		poll := f.poll(t.Context())
		f.waits <- failure
		f.expect(poll, outcome{err: failure})
	})
}

func TestPanicFailsOnlyItsGroup(t *testing.T) {
	var groups Groups[string, int]
	_, err := groups.Do(t.Context(), "key", Work[int]{
		Read: func(context.Context, int) (int, error) { panic("expected by the test") },
	})
	if err == nil || !strings.Contains(err.Error(), "panicked") {
		t.Errorf("Do = %v, want the panic as an error", err)
	}
	if _, err := groups.Do(t.Context(), "key", Work[int]{}); err != nil {
		t.Errorf("next Do = %v, want nil", err)
	}
}
