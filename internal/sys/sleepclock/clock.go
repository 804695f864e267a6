// Package sleepclock measures how long the machine has been suspended. On Linux and macOS, Go's
// monotonic clock stops during suspend, while other machines' clocks keep running. The holder of a
// lease, such as a lock, must therefore count the suspended time. Failure detectors must not count
// it, because they could not have received heartbeats meanwhile.
package sleepclock

import (
	"sync/atomic"
	"time"
)

// Clock reports how long the machine has been suspended. It is safe for concurrent use.
type Clock struct {
	system func() time.Duration
	always bool // call system on every query instead of caching its result

	base  time.Time
	drift atomic.Int64 // wall clock minus monotonic clock at the last call of system
	slept atomic.Int64 // the result of that call
}

// System returns a Clock that uses the operating system's clocks.
func System() *Clock { return &Clock{system: slept, base: time.Now()} }

// Of returns a Clock for tests, for which slept reports the total suspended time.
func Of(slept func() time.Duration) *Clock { return &Clock{system: slept, always: true} }

// grain is the shortest suspend that is detected.
const grain = 5 * time.Millisecond

// Slept returns the total time that the machine has been suspended since boot. It never decreases.
func (c *Clock) Slept() time.Duration { return c.sleptBy(time.Now()) }

func (c *Clock) sleptBy(now time.Time) time.Duration {
	if c.always {
		return c.system()
	}
	// A suspend advances the wall clock relative to the monotonic clock, which is cheaper to detect
	// than making system calls. Setting the wall clock merely causes an unnecessary query.
	drift := int64(now.Round(0).Sub(c.base.Round(0)) - now.Sub(c.base))
	if last := c.drift.Load(); drift-last > int64(grain) || last-drift > int64(grain) || c.slept.Load() == 0 && last == 0 {
		c.slept.Store(int64(c.system()))
		c.drift.Store(drift | 1) // never 0, which means that system has not been called
	}
	return time.Duration(c.slept.Load())
}

// Now returns the current time on a clock that keeps running during suspend. Use it only to compute
// differences between its results.
func (c *Clock) Now() time.Time {
	now := time.Now()
	return now.Add(c.sleptBy(now))
}
