package client

import (
	"sync"
	"time"
)

const (
	// The allowance is delayFactor times the longest delay of the last delayMemory. With the time
	// before a ping, maxAllowance makes a client leave a member that has been silent for ten seconds.
	delayFactor  = 8
	delayMemory  = 30 * time.Second
	maxAllowance = 10*time.Second - 2*pingInterval
)

// delayMeter measures how long this process's goroutines wait for a processor, so that the client
// does not take its own delay for a member's silence. It is safe for concurrent use.
//
// In an application at its CPU limit, timers usually fire on time, but a link's reader and writer
// wait behind the application's goroutines. A yield waits in the same queues. The scheduler has
// several of them, so one yield can take microseconds while the reader waits for seconds. The meter
// therefore remembers the longest recent one. In an idle process, the allowance is negligible.
type delayMeter struct {
	yield func() // runtime.Gosched, except in tests

	mu        sync.Mutex // guards the remaining fields
	started   time.Time  // of the sample in progress; zero if there is none
	longest   time.Duration
	longestAt time.Time
}

// sample starts a measurement in work, unless one is in progress.
func (m *delayMeter) sample(work *sync.WaitGroup) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.started.IsZero() {
		return
	}
	m.started = time.Now()

	work.Go(func() {
		m.yield()
		m.mu.Lock()
		defer m.mu.Unlock()
		if took := time.Since(m.started); took >= m.recent() {
			m.longest, m.longestAt = took, time.Now()
		}
		m.started = time.Time{}
	})
}

// recent returns the longest delay, unless it is outdated. Callers hold mu.
func (m *delayMeter) recent() time.Duration {
	if time.Since(m.longestAt) > delayMemory {
		return 0
	}
	return m.longest
}

// allowance returns the longest wait for a response that this process's own delay can explain.
func (m *delayMeter) allowance() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	delay := m.recent()
	if !m.started.IsZero() {
		delay = max(delay, time.Since(m.started))
	}
	return min(delayFactor*delay, maxAllowance)
}
