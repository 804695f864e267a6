package retry_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

var (
	errFull    = fmt.Errorf("%w: %w", tiers.ErrUnavailable, tiers.ErrNoSpace)
	errUnknown = &tiers.UnknownOutcomeError{Cause: tiers.ErrUnavailable}
)

// failUntilDeadline fails with each of the results, and then blocks until the deadline.
func failUntilDeadline(ctx context.Context, a *retry.Attempts, results ...error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return a.Do(ctx, retry.Transient, func() error {
		if len(results) == 0 {
			<-ctx.Done()
			return ctx.Err()
		}
		err := results[0]
		results = results[1:]
		return err
	})
}

func TestErrorAtDeadlineNamesLastFailure(t *testing.T) {
	for name, c := range map[string]struct {
		results              []error
		withdraws            bool
		unavailable, unknown bool
	}{
		"no effect":       {results: []error{tiers.ErrStale, errFull}, unavailable: true},
		"unknown outcome": {results: []error{errUnknown, errFull}, unknown: true},
		"withdrawn":       {results: []error{errUnknown, errFull}, withdraws: true},
	} {
		faketime.Test(t, func(t *testing.T) {
			err := failUntilDeadline(t.Context(), &retry.Attempts{Withdraws: c.withdraws}, c.results...)
			if !strings.Contains(err.Error(), errFull.Error()) {
				t.Errorf("%s: Do = %v, want it to name %q", name, err, errFull)
			}
			for target, want := range map[error]bool{
				context.DeadlineExceeded: true, tiers.ErrStale: false,
				tiers.ErrUnavailable: c.unavailable, tiers.ErrUnknownOutcome: c.unknown,
			} {
				if errors.Is(err, target) != want {
					t.Errorf("%s: errors.Is(%q, %q) = %t, want %t", name, err, target, !want, want)
				}
			}
		})
	}
}

func TestErrorDoesNotMatchFailureOfSiblingCall(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(failUntilDeadline(t.Context(), new(retry.Attempts), errFull))
		err := retry.Do(ctx, retry.Transient, func() error { return tiers.ErrStale })
		if errors.Is(err, tiers.ErrNoSpace) {
			t.Errorf("Do = %v, which matches its sibling's ErrNoSpace", err)
		}
	})
}

func TestClassesOfErrors(t *testing.T) {
	closed := fmt.Errorf("%w: %w", tiers.ErrClosed, tiers.ErrSessionExpired)
	for err, want := range map[error][3]bool{
		tiers.ErrUnavailable:    {true, true, true},
		tiers.ErrStale:          {true, true, true},
		tiers.ErrUnknownOutcome: {true, true, true},
		&tiers.LimitedError{}:   {true, true, true},
		tiers.ErrSessionMoved:   {false, true, true},
		tiers.ErrSessionExpired: {false, false, true},
		closed:                  {},
		tiers.ErrNoNode:         {},
	} {
		got := [3]bool{retry.Transient(err), retry.InSession(err), retry.Recoverable(err)}
		if got != want {
			t.Errorf("Transient, InSession and Recoverable of %q = %v, want %v", err, got, want)
		}
	}
}
