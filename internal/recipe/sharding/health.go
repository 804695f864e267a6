package sharding

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// healthThreshold is the number of consecutive results that change a member's health.
const healthThreshold = 3

// Health configures a member's health check, which runs once for all of its shards. The member is
// unhealthy until a call has passed. It then becomes unhealthy after healthThreshold consecutive
// failures, and healthy after as many successes.
type Health struct {
	Check    func(context.Context) error // nil disables the check
	Interval time.Duration               // also the timeout of each call
}

// monitor runs the check until ctx is done. It calls report with the last error when the member
// becomes unhealthy, and with nil when it recovers. It also reports the first result.
func (h Health) monitor(ctx context.Context, report func(error)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	tick := time.NewTicker(h.Interval)
	defer tick.Stop()
	var running chan error // the result of a call that has not returned yet
	healthy, streak := false, 0
	for first, unproven := true, true; ctx.Err() == nil; first = false {
		if !first {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		err := h.checkOnce(ctx, &calls, &running)
		streak++
		if healthy == (err == nil) {
			streak = 0
		}
		if (streak >= healthThreshold || first || unproven && err == nil) && ctx.Err() == nil {
			healthy, streak, unproven = err == nil, 0, unproven && err != nil
			report(err)
		}
	}
}

// checkOnce calls the check. If an earlier call is still running, it waits for that one instead.
// That call's timeout has already counted as a failure, so its error starts a new call.
func (h Health) checkOnce(ctx context.Context, calls *sync.WaitGroup, running *chan error) error {
	attempt, cancel := context.WithTimeout(ctx, h.Interval)
	defer cancel()
	overdue := *running != nil
	if !overdue {
		result := make(chan error, 1)
		calls.Go(func() { result <- h.Check(attempt) })
		*running = result
	}

	select {
	case err := <-*running:
		*running = nil
		if overdue && err != nil && ctx.Err() == nil {
			return h.checkOnce(ctx, calls, running)
		}
		return err
	case <-attempt.Done():
		return fmt.Errorf("health check timed out after %v", h.Interval)
	}
}
