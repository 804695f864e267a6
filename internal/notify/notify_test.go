package notify_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

var (
	errTransient = errors.New("transient")
	errFatal     = errors.New("fatal")
	testBackoff  = retry.Backoff{Min: time.Second, Max: time.Minute, Jitter: retry.NoJitter}
)

func TestSignalCoalescesRepeatedNotifications(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s, start := notify.NewSignal(), time.Now()
		for range 3 {
			s.Notify(tiers.Event{})
		}
		for _, want := range []time.Duration{0, time.Second} {
			if err := s.WaitFor(t.Context(), time.Second); err != nil || time.Since(start) != want {
				t.Errorf("WaitFor = %v at %v, want nil at %v", err, time.Since(start), want)
			}
		}
	})
}

func TestLoopBacksOffAndWaitsForChanges(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		loop := notify.Loop{Wake: notify.NewSignal(), Backoff: testBackoff,
			Retryable: func(err error) bool { return errors.Is(err, errTransient) }}
		time.AfterFunc(10*time.Second, loop.Wake.Set)
		time.AfterFunc(10*time.Second+time.Millisecond, loop.Wake.Set) // during a backoff
		results := []error{errTransient, errTransient, nil, errTransient, nil, errFatal}
		var seconds []float64
		start := time.Now()
		err := loop.Run(t.Context(), func() (bool, error) {
			seconds = append(seconds, time.Since(start).Seconds())
			return false, results[len(seconds)-1]
		})
		want := []float64{0, 1, 3, 10, 11, 11}
		if !errors.Is(err, errFatal) || !slices.Equal(seconds, want) {
			t.Errorf("Run = %v with reloads at %v, want %v", err, seconds, want)
		}
	})
}

func TestLoopStopsWhenDoneOrCanceled(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		cause := errors.New("shutdown")
		for _, tc := range []struct {
			done      bool
			err, want error
		}{
			{true, nil, nil},
			{true, errTransient, errTransient},
			{false, nil, cause},
			{false, errTransient, cause},
		} {
			ctx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, cause)
			err := notify.Loop{}.Run(ctx, func() (bool, error) { return tc.done, tc.err })
			cancel()
			if !errors.Is(err, tc.want) {
				t.Errorf("%+v: Run = %v, want %v", tc, err, tc.want)
			}
		}
	})
}

func TestLoopPassesDelaysToCustomWait(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	results := []error{errTransient, errFatal, nil, errTransient}
	var delays []time.Duration
	loop := notify.Loop{Backoff: testBackoff, Wait: func(_ context.Context, d time.Duration) {
		if delays = append(delays, d); len(delays) == len(results) {
			cancel()
		}
	}}
	err := loop.Run(ctx, func() (bool, error) { return false, results[len(delays)] })
	want := []time.Duration{time.Second, 2 * time.Second, 0, time.Second}
	if !errors.Is(err, context.Canceled) || !slices.Equal(delays, want) {
		t.Errorf("Run = %v with delays %v, want %v", err, delays, want)
	}
}
