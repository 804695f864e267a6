package agentclient

import (
	"runtime"
	"runtime/metrics"
	"sync"
	"time"
)

const (
	// The allowance is delayFactor times the longest delay of the last delayMemory. With the time
	// before a ping, maxAllowance makes a client leave a member that has been silent for ten seconds.
	delayFactor  = 8
	delayMemory  = 30 * time.Second
	maxAllowance = 10*time.Second - 2*pingInterval
	// timeSlice is how long a goroutine can run before Go's scheduler preempts it.
	timeSlice = 10 * time.Millisecond
)

// delayMeter measures how long this process's goroutines wait for a processor, so that the client
// does not take its own delay for a member's silence. It is safe for concurrent use.
//
// In an application at its CPU limit, timers usually fire on time, but a link's reader and writer
// wait behind the application's goroutines. A yield waits in the same queues. The scheduler has
// several of them, so one yield can take microseconds while the reader waits for seconds. The meter
// therefore remembers the longest recent one. In an idle process, the allowance is negligible.
//
// That memory outlasts the load, and a lease can be shorter than the allowance. The meter therefore
// also reports a bound on the current delay, which includes the length of all the queues. While
// they are short, the reader cannot be waiting, however busy the process was earlier.
type delayMeter struct {
	yield func() // runtime.Gosched, except in tests

	mu        sync.Mutex           // guards the remaining fields
	backlog   func() time.Duration // schedulerBacklog, except in tests
	started   time.Time            // of the sample in progress; zero if there is none
	latest    time.Duration        // of the last completed sample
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
		m.latest = time.Since(m.started)
		if m.latest >= m.recent() {
			m.longest, m.longestAt = m.latest, time.Now()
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

// pending returns how long the sample in progress has taken so far, or 0. Callers hold mu.
func (m *delayMeter) pending() time.Duration {
	if m.started.IsZero() {
		return 0
	}
	return time.Since(m.started)
}

// allowance returns the longest wait for a response that this process's recent delays can explain.
func (m *delayMeter) allowance() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return min(delayFactor*max(m.recent(), m.pending()), maxAllowance)
}

// currentAllowance returns the longest wait for a response that this process's current load can
// explain. The caller must have called sample shortly before.
func (m *delayMeter) currentAllowance() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return delayFactor * max(m.latest, m.pending(), m.backlog())
}

// schedulerBacklog returns how long the goroutines that are waiting for a processor would run, if
// each used a whole time slice.
func schedulerBacklog() time.Duration {
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(runnable)
	if runnable[0].Value.Kind() != metrics.KindUint64 {
		return maxAllowance // without the metric, the process cannot be shown to be idle
	}
	return time.Duration(runnable[0].Value.Uint64()) * timeSlice / time.Duration(runtime.GOMAXPROCS(0))
}
