package lock

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
)

// recheckInterval is how long a recipe waits for a watch event before it reads again.
//
// As in ZooKeeper, a client receives no events for a znode that it may not read, and the change of
// an ACL has no event. A waiter whose permission was revoked would therefore wait forever. Its next
// read fails with tiers.ErrNoAuth instead.
//
// Revocations are rare and waiters can be many, so a wait of up to a minute costs no request.
const recheckInterval = 65 * time.Second

// recheckTimer returns the channel that ends one wait for a watch event; see recheckInterval.
func recheckTimer() <-chan time.Time { return time.After(recheckInterval) }

// recheckingLoop returns a loop that reloads when wake is set or recheckInterval has passed, and
// retries transient errors.
func recheckingLoop(wake notify.Signal) notify.Loop {
	// The loop checks the context after each wait.
	wait := func(ctx context.Context, retryAfter time.Duration) {
		if retryAfter > 0 {
			_ = retry.Sleep(ctx, retryAfter)
		} else {
			_ = wake.WaitFor(ctx, recheckInterval)
		}
	}
	return notify.Loop{Retryable: retry.Transient, Wait: wait}
}
