package lock

import (
	"context"
	"fmt"
	"iter"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// observe yields the result of a read function initially and whenever it changes, until ctx is
// done. That function must set watches that notify the signal it is passed. Transient errors are
// retried; any other error is yielded and ends the iteration. Watches only set the signal, so a
// slow consumer does not block the tier.
func observe[T any](ctx context.Context, q *queue, same func(T, T) bool,
	look func(tiers.Tier, notify.Signal) (T, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var (
			wake    = notify.NewSignal()
			backoff retry.Backoff
			last    T
			begun   bool
			none    T
			current *session.Session
			tier    tiers.Tier // the view of current's tier in which the watches are set
		)
		unwatch := func() {
			if tier != nil {
				tier.Unwatch(wake, "", tiers.ScopeAny)
			}
		}
		defer unwatch()
		for ctx.Err() == nil {
			s, err := q.session(ctx)
			var now T
			if err == nil {
				if s != current {
					unwatch()
					current, tier = s, steps.Consistent(s.Tier())
				}
				now, err = look(tier, wake)
			}
			switch {
			case ctx.Err() != nil:
				return
			case retry.Transient(err):
				_ = backoff.Wait(ctx)
				continue
			case err != nil:
				yield(none, fmt.Errorf("observe %s: %w", q.path, err))
				return
			}
			backoff.Reset()
			if !begun || !same(now, last) {
				begun, last = true, now
				if !yield(now, nil) {
					return
				}
			}
			select {
			case <-wake:
			case <-recheckTimer():
			// When the session ends, read again: the next session may use a different tier, and a
			// closed node returns an error.
			case <-s.Context().Done():
			case <-ctx.Done():
			}
		}
	}
}
