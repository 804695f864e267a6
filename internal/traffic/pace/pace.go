// Package pace selects the requests that traffic analysis records.
package pace

import (
	"math/bits"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// targetSampleRate is the approximate number of requests per second that a Sampler samples.
const targetSampleRate = 1000

// idleTimeout without an adjustment means that no request was sampled for at least a second.
const idleTimeout = 2 * time.Second

// Sampler is an adaptive sampler that keeps the cost of traffic analysis roughly constant. It samples
// every request at low rates, and a random fraction at high rates. The zero value is ready to use,
// and its methods may be called concurrently.
type Sampler struct {
	every atomic.Uint32 // one in this many requests is sampled: a power of 2, where 0 means 1

	mu       sync.Mutex
	added    int       // requests sampled since the last adjustment; guarded by mu
	adjusted time.Time // time of the last adjustment; guarded by mu
	// idle calls reset if there is no adjustment for idleTimeout. It is guarded by mu.
	idle *time.Timer
}

// Every returns the sampling interval: one in this many requests is sampled. It is a power of 2.
func (p *Sampler) Every() uint32 { return max(1, p.every.Load()) }

// Next decides whether to sample the next request. It returns the number of requests that the
// sample represents, or 0 to skip the request. It takes a few nanoseconds.
func (p *Sampler) Next() int {
	n := p.every.Load()
	if n <= 1 {
		return 1
	}
	if rand.Uint32()&(n-1) == 0 {
		return int(n)
	}
	return 0
}

// reset resumes sampling every request after the request rate has dropped sharply. Otherwise the
// interval would not adapt until the next request happened to be sampled.
func (p *Sampler) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.every.Store(1)
	p.added, p.adjusted = 0, time.Now()
}

// Chose records that a request was sampled. About once per second it adapts the sampling rate to
// the load, and reports whether it did so.
func (p *Sampler) Chose(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.added++
	passed := now.Sub(p.adjusted)
	if passed < time.Second && p.added < 2*targetSampleRate {
		return false
	}
	rate := float64(p.added) * float64(p.Every()) / max(passed.Seconds(), 0.01)
	p.every.Store(1 << bits.Len(uint(min(rate/targetSampleRate, 1<<20))))
	p.added, p.adjusted = 0, now
	switch {
	case p.Every() == 1:
	case p.idle == nil:
		p.idle = time.AfterFunc(idleTimeout, p.reset)
	default:
		p.idle.Reset(idleTimeout)
	}
	return true
}
