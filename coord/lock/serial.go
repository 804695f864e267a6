package lock

import (
	"context"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// serial runs the calls of one holder one at a time. Unlike a mutex, it lets a call give up while
// an earlier one is waiting for the cluster. Its capacity must be 1.
type serial chan struct{}

// do calls f when no other call is running. It fails if ctx is done while it waits for one.
func (s serial) do(ctx context.Context, f func() error) error {
	select {
	case s <- struct{}{}:
	default:
		select {
		case s <- struct{}{}:
		case <-ctx.Done():
			return &tiers.OpError{Op: "wait for the holder's previous call", Err: ctxerr.Of(ctx)}
		}
	}
	defer func() { <-s }()
	return f()
}
