package retry_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestSleepEndsAtDurationOrCancellation(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		cause, start := errors.New("shutdown"), time.Now()
		ctx, cancel := context.WithTimeoutCause(t.Context(), 3*time.Second, cause)
		defer cancel()
		for _, step := range []struct {
			sleep, elapsed time.Duration
			err            error
		}{
			{0, 0, nil},
			{time.Second, time.Second, nil},
			{time.Hour, 3 * time.Second, cause},
			{0, 3 * time.Second, cause},
		} {
			err := retry.Sleep(ctx, step.sleep)
			if !errors.Is(err, step.err) || time.Since(start) != step.elapsed {
				t.Errorf("Sleep(%v) = %v at %v, want %v at %v", step.sleep, err, time.Since(start),
					step.err, step.elapsed)
			}
		}
	})
}

func TestBackoffDoublesUpToMax(t *testing.T) {
	b := retry.Backoff{Min: 3, Max: 20, Jitter: retry.NoJitter}
	for range 2 {
		for _, want := range []time.Duration{3, 6, 12, 20, 20} {
			if got := b.Next(); got != want {
				t.Errorf("Next = %v, want %v", got, want)
			}
		}
		b.Reset()
	}
}

func TestBackoffJitterStaysWithinBounds(t *testing.T) {
	standard, full := retry.Backoff{}, retry.Backoff{Jitter: retry.FullJitter}
	limit := 20 * time.Millisecond
	for range 100 {
		if d := standard.Next(); d < limit/2 || d >= limit {
			t.Fatalf("default jitter of %v = %v, want at least half and less than all of it", limit, d)
		}
		if d := full.Next(); d < 0 || d >= limit {
			t.Fatalf("full jitter of %v = %v, want at least 0 and less than the limit", limit, d)
		}
		limit = min(2*limit, time.Second)
	}
	if d := (&retry.Backoff{Min: 1}).Next(); d != 0 {
		t.Errorf("default jitter of 1ns = %v, want 0", d)
	}
}

func TestDoRetriesOnlyTransientErrors(t *testing.T) {
	transient, fatal := errors.New("transient"), errors.New("fatal")
	retryable := func(err error) bool { return errors.Is(err, transient) }
	faketime.Test(t, func(t *testing.T) {
		for _, last := range []error{nil, fatal} {
			results, start := []error{transient, transient, last}, time.Now()
			err := retry.Do(t.Context(), retryable, func() error {
				err := results[0]
				results = results[1:]
				return err
			})
			if !errors.Is(err, last) || len(results) > 0 || time.Since(start) < 30*time.Millisecond {
				t.Errorf("Do = %v after %v, want %v", err, time.Since(start), last)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := retry.Do(ctx, retryable, func() error { return transient })
		if !errors.Is(err, transient) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Do = %v, want the last error and the context's cause", err)
		}
	})
}

func TestDoDoesNotRepeatCancellationInErrorMessage(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := retry.Do(ctx, func(error) bool { return true }, ctx.Err)
	if !errors.Is(err, context.Canceled) || err.Error() != context.Canceled.Error() {
		t.Errorf("Do = %v, want %v", err, context.Canceled)
	}
}
