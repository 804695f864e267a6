package sharding

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Health configures a member's health check, which runs once for all of its shards. The member
// becomes unhealthy after Threshold consecutive failures, and healthy after as many successes.
type Health struct {
	Check     func(context.Context) error // nil disables the check
	Interval  time.Duration               // also the timeout of each call
	Threshold int
}

// UnhealthyError is passed to Config.Lost when the health check has failed.
type UnhealthyError struct{ Err error }

func (e *UnhealthyError) Error() string { return "the health check failed: " + e.Err.Error() }
func (e *UnhealthyError) Unwrap() error { return e.Err }

// monitor runs the check until ctx is done. It calls report with the last error when the member
// becomes unhealthy, and with nil when it recovers.
func (h Health) monitor(ctx context.Context, report func(error)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	tick := time.NewTicker(h.Interval)
	defer tick.Stop()
	var running chan error // the result of a call that has not returned yet
	healthy, streak := true, 0
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		attempt, cancel := context.WithTimeout(ctx, h.Interval)
		if running == nil {
			result := make(chan error, 1)
			calls.Go(func() { result <- h.Check(attempt) })
			running = result
		}
		var err error
		select {
		case err = <-running:
			running = nil
		case <-attempt.Done():
			err = fmt.Errorf("health check timed out after %v", h.Interval)
		}
		cancel()
		if streak++; healthy == (err == nil) {
			streak = 0
		}
		if streak >= h.Threshold && ctx.Err() == nil {
			healthy, streak = !healthy, 0
			report(err)
		}
	}
}
