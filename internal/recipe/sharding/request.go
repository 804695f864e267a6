package sharding

import (
	"context"
	"fmt"
	"time"
)

// requestLimit limits a routed request whose context has no deadline.
const requestLimit = 30 * time.Second

var errRequestLimit = fmt.Errorf("%w: a request without a deadline is limited to %v",
	context.DeadlineExceeded, requestLimit)

// LimitRequest returns the context that limits all attempts of a routed request.
func LimitRequest(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, limited := ctx.Deadline(); limited {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, requestLimit, errRequestLimit)
}

// NoAddressError returns the error for a request to a primary that has published no address.
func NoAddressError(shard int, name string) error {
	return fmt.Errorf("route to shard %d: its primary %q has no address: set shard.Config.Addr on that instance", shard, name)
}
