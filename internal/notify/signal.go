// Package notify provides a coalescing wake-up signal, and a loop that reloads state on each
// wake-up.
package notify

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// Signal wakes one receiver. Any number of Set calls between two receives coalesce into one value.
// A Signal is a [tiers.Watcher] that discards the details of events.
type Signal chan struct{}

// NewSignal returns a Signal that is not set.
func NewSignal() Signal { return make(Signal, 1) }

// Set makes the next receive succeed. It never blocks, and does nothing if s is nil.
func (s Signal) Set() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Notify implements [tiers.Watcher] by calling Set.
func (s Signal) Notify(tiers.Event) { s.Set() }

// Wait blocks until s is set, and clears it. If ctx is done first, it returns the context's cause.
func (s Signal) Wait(ctx context.Context) error { return s.wait(ctx, nil) }

// WaitFor is like Wait, but also returns nil after timeout.
func (s Signal) WaitFor(ctx context.Context, timeout time.Duration) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	return s.wait(ctx, timer.C)
}

func (s Signal) wait(ctx context.Context, timeout <-chan time.Time) error {
	select {
	case <-s:
	case <-timeout:
	case <-ctx.Done():
		return ctxerr.Of(ctx)
	}
	return nil
}
