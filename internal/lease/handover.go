package lease

import "time"

// MaxHandoverTimeout is the upper limit of [HandoverTimeout].
const MaxHandoverTimeout = 5 * time.Second

// HandoverTimeout returns how long a process that gives up a lock waits for the holder's work to
// stop. A closing session sends no heartbeats, so the wait must fit in the rest of a healthy lease.
// A hung holder is therefore also replaced sooner than a crashed one.
func HandoverTimeout(sessionTimeout time.Duration) time.Duration {
	return min(sessionTimeout/2, MaxHandoverTimeout)
}
