package window

import "time"

const (
	// MinStep is the shortest time between two requests beyond Flow.Base. A shorter round trip adds
	// nothing to a window.
	MinStep = 2 * time.Millisecond
	// MaxExtra is the most requests that a window has beyond Flow.Base. It is below the number of
	// calls that package peernet handles concurrently, so that they cannot block a connection.
	MaxExtra = 32
	// MaxBytes is the amount of data in flight from which a window is limited to Flow.Base.
	MaxBytes = 16 << 20
	// minDiskBound is the disk time up to which a second write costs less than the idle time that
	// holding it back would cause.
	minDiskBound = time.Millisecond
)

// Flow is the rule for all windows between members: beyond Base requests in flight, a sender may
// send one per step, up to the number of steps that fit in the round trip.
//
// A small window makes work accumulate, so that one request and one fsync serve many clients. On a
// long link, however, requests spend most of their time traveling, and work that waits for their
// responses loses up to a round trip. The extra requests fill the link. They are a step apart, so
// that a burst cannot use up the window, and so that they do not queue at the receiver's disk:
//
//	step = max(MinStep, Disk, RoundTrip / MaxExtra)
//	size = Base + RoundTrip / step
//
// For example, with a Base of 2 and a round trip of 80 ms, the size is 34 for a fast disk, 10 for
// fsyncs of 10 ms, and 2 for fsyncs of 1.2 s. On a local network it is 2 for any disk.
//
// Raft's main loop commits and applies nothing while it writes, so on the leader a second entry
// delays the first by a whole fsync. Such a receiver is Serial. If the flow is also disk-bound, the
// base is 1, and so is the size, because no step fits in the round trip.
type Flow struct {
	Base      int           // requests that may always be in flight
	RoundTrip time.Duration // the minimum recent round trip, or 0 if it is unknown
	Disk      time.Duration // how long the receiver takes to store a request, or 0 if it does not
	Serial    bool          // the receiver completes no request while it stores a later one
}

// DiskBound reports whether the disk, and not the network or the CPU, determines the latency.
func (f Flow) DiskBound() bool { return f.Disk > max(minDiskBound, f.RoundTrip) }

func (f Flow) base() int {
	if f.Serial && f.DiskBound() {
		return 1
	}
	return f.Base
}

func (f Flow) step() time.Duration { return max(MinStep, f.Disk, f.RoundTrip/MaxExtra) }

// Size returns the most requests that may be in flight.
func (f Flow) Size() int { return f.base() + int(max(0, f.RoundTrip)/f.step()) }

// Delay returns how long the next request must wait, given the requests and bytes in flight and the
// time since the previous request. If full is true, it must wait for a response instead.
func (f Flow) Delay(requests, bytes int, sinceLast time.Duration) (d time.Duration, full bool) {
	switch {
	case requests < f.base():
		return 0, false
	case requests >= f.Size() || bytes >= MaxBytes:
		return 0, true
	}
	return max(0, f.step()-sinceLast), false
}
