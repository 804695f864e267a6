package sharding

import (
	"maps"
	"slices"
	"time"
)

const (
	// A stall is published for stallPenalty times the deadline that was missed, because each
	// further attempt interrupts a shard for that deadline.
	stallPenalty = 10
	// maxStallDoublings limits how often consecutive rounds of stalls double the penalty.
	maxStallDoublings = 5
)

// stalls records the shards whose primary did not become ready in time on this member.
type stalls struct {
	until  map[int]time.Time // when each stall expires; zero while the callback is still running
	rounds int               // consecutive rounds of stalls
}

// current removes the expired stalls. It returns the others in order, and their earliest expiry,
// which may be zero.
func (s *stalls) current(now time.Time) (shards []int, next time.Time) {
	for shard, until := range s.until {
		switch {
		case until.IsZero():
		case !until.After(now):
			delete(s.until, shard)
		case next.IsZero() || until.Before(next):
			next = until
		}
	}
	return slices.Sorted(maps.Keys(s.until)), next
}

// Stalled publishes that a shard's primary was not ready within timeout, which only the [Records]
// layout supports. The coordinator then moves the shard and avoids the member. The caller must call
// returned when the callback has returned, which starts the time after which the stall expires.
func (m *Member) Stalled(shard int, timeout time.Duration) (returned func()) {
	m.cfg.Logger.Warn("primary was not ready in time and gives up its shard", "shard", shard,
		"timeout", timeout)
	var penalty time.Duration
	m.update(func() {
		if len(m.stalls.until) == 0 {
			m.stalls.until = make(map[int]time.Time)
			m.stalls.rounds++
		}
		m.stalls.until[shard] = time.Time{}
		penalty = (stallPenalty * timeout) << min(m.stalls.rounds-1, maxStallDoublings)
	})
	m.wake.Set()
	return func() {
		m.update(func() { m.stalls.until[shard] = time.Now().Add(penalty) })
		m.wake.Set()
	}
}

// Started records that a shard's primary is ready, which ends the shard's stall.
func (m *Member) Started(shard int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, stalled := m.stalls.until[shard]; stalled {
		delete(m.stalls.until, shard)
		m.wake.Set()
	}
	if len(m.stalls.until) == 0 {
		m.stalls.rounds = 0
	}
}
