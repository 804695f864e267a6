// Package window tracks the longest of the recent durations.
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
