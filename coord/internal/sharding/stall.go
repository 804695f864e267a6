package sharding

import (
	"maps"
	"slices"
	"time"
)

const (
	// A member that fails to start a primary in time reports that (a stall) for stallPenalty times
	// the missed timeout, so that the coordinator avoids it. The penalty is long because each
	// further attempt would make a shard unavailable for that timeout.
	stallPenalty = 10
	// maxStallDoublings limits the exponential backoff during which a member is avoided after it
	// has repeatedly failed to start primaries in time.
	maxStallDoublings = 5
)

// stalls records the shards whose primary did not become ready in time on this member.
type stalls struct {
	until  map[int]time.Time // when each stall expires; zero while the callback is still running
	rounds int               // consecutive rounds of stalls
}

// current returns, in ascending order, the shards that the member still reports as having failed to
// start in time, and discards expired entries. next is the earliest expiry, or zero if none is set.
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

// Started records that a shard's primary is ready, and withdraws any report by [Member.Stalled]
// that it failed to start in time.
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
