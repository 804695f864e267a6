// Package window tracks the longest and the shortest of the recent durations, and derives from them
// how many requests a sender may have in flight.
package window

import "time"

// Length is how long a duration counts as recent, at least. It is forgotten after twice that time.
const Length = 15 * time.Second

// Max is a sliding maximum. The zero value is empty. It is not safe for concurrent use.
type Max struct {
	start             time.Time // of the current window
	current, previous time.Duration
}

// Observe records a duration.
func (m *Max) Observe(d time.Duration, now time.Time) {
	switch age := now.Sub(m.start); {
	case age >= 2*Length:
		*m = Max{start: now}
	case age >= Length:
		*m = Max{start: m.start.Add(Length), previous: m.current}
	}
	m.current = max(m.current, d)
}

// Get returns the longest recent duration, or 0 if there is none.
func (m *Max) Get(now time.Time) time.Duration {
	m.Observe(0, now)
	return max(m.current, m.previous)
}

// MinLength is the usual length of a Min. It is short, so that a Min soon follows a route that has
// become longer, but still spans tens of probes.
const MinLength = time.Second

// Min is a sliding minimum of round trips. Unlike an average, it ignores the time that messages
// spend in queues, so load does not raise it. The zero value is empty. It is not safe for
// concurrent use.
type Min struct {
	start             time.Time // of the current window
	current, previous time.Duration
}

// Observe records a duration that counts for at least length, which is the same in each call.
func (m *Min) Observe(d, length time.Duration, now time.Time) {
	switch age := now.Sub(m.start); {
	case age >= 2*length:
		*m = Min{start: now, current: d, previous: d}
	case age >= length:
		*m = Min{start: m.start.Add(length), current: d, previous: m.current}
	default:
		m.current = min(m.current, d)
	}
}

// Get returns the shortest duration that was recent at the last observation, or 0 if there is none.
func (m *Min) Get() time.Duration { return min(m.current, m.previous) }
