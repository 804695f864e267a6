package lock

import (
	"context"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// serial runs the calls of one holder one at a time. Unlike a mutex, it lets a call give up while
// an earlier one is waiting for the cluster.
type serial struct {
	turn     chan struct{} // capacity 1
	failures retry.Monitor // of the running call
}

// do calls f when no other call is running. It fails if ctx is done while it waits for one.
func (s *serial) do(ctx context.Context, f func(context.Context) error) error {
	select {
	case s.turn <- struct{}{}:
	default:
		select {
		case s.turn <- struct{}{}:
		case <-ctx.Done():
			return &tiers.OpError{Op: "wait for the holder's previous call",
				Err: s.failures.Err(ctx)}
		}
	}
	defer func() { <-s.turn }()
	s.failures.Record(nil)
	return f(s.failures.Attach(ctx))
}
