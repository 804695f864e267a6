package apptier

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// UntilOutage calls f, and cancels its context once node is known to reach no quorum. An election
// or a failover is not an outage. The node is checked after each interval, so f always has that
// long. interrupted reports whether f failed after such a cancellation.
func UntilOutage(
	ctx context.Context, node tiers.Provider, interval time.Duration, f func(context.Context) error,
) (interrupted bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var monitor sync.WaitGroup
	monitor.Go(func() {
		for !interrupted && retry.Sleep(ctx, interval) == nil {
			interrupted = tiers.Alone(node) || Disconnected(node)
		}
		cancel()
	})

	err = f(ctx)
	cancel()
	monitor.Wait()
	return interrupted && err != nil, err
}
