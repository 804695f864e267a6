package faults

import (
	"sync"
	"time"
)

// Clock is a member's simulated wall clock, which can jump and drift. It does not affect timers,
// which are monotonic. It is safe for concurrent use.
type Clock struct {
	mu     sync.Mutex
	offset time.Duration // the clock's error at time since; guarded by mu
	drift  float64       // seconds gained per second; guarded by mu
	since  time.Time     // guarded by mu
}

// NewClock returns a Clock with no offset or drift.
func NewClock() *Clock { return &Clock{since: time.Now()} }

// Now returns the simulated wall time.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Add(c.ahead())
}

// ahead returns the clock's current offset from the true time. Callers hold mu.
func (c *Clock) ahead() time.Duration {
	return c.offset + time.Duration(float64(time.Since(c.since))*c.drift)
}

// Jump moves the clock by the given duration, which may be negative.
func (c *Clock) Jump(by time.Duration) {
	c.mu.Lock()
	c.offset += by
	c.mu.Unlock()
}

// Drift makes the clock gain rate seconds per second from now on. A negative rate makes it slow.
func (c *Clock) Drift(rate float64) {
	c.mu.Lock()
	c.offset, c.since, c.drift = c.ahead(), time.Now(), rate
	c.mu.Unlock()
}

// Correct removes the clock's offset and drift.
func (c *Clock) Correct() {
	c.mu.Lock()
	c.offset, c.since, c.drift = 0, time.Now(), 0
	c.mu.Unlock()
}
