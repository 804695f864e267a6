package tiers

import "time"

// Measure accumulates the count, sum, minimum and maximum of a series of durations. It is not safe
// for concurrent use.
type Measure struct {
	Count         int64
	Sum, Min, Max time.Duration // all zero if Count is zero
}

// Add records one duration.
func (m *Measure) Add(d time.Duration) {
	if m.Count == 0 || d < m.Min {
		m.Min = d
	}
	m.Count, m.Sum, m.Max = m.Count+1, m.Sum+d, max(m.Max, d)
}

// Mean returns the mean of the recorded durations, or zero if there are none.
func (m Measure) Mean() time.Duration {
	if m.Count == 0 {
		return 0
	}
	return m.Sum / time.Duration(m.Count)
}
