// Package align schedules periodic work at multiples of its period on the wall clock.
//
// An idle process spends most of its CPU time on waking up, not on the work that it then does.
// Loops that use this package wake up together whenever their periods have a common multiple. Use
// it for loops that run while the process is idle, with a period that is a multiple of 100 ms,
// or better of 200 ms. Do not use it for retries. For requests that many clients send to one
// server, use only [Batch].
package align

import (
	"math/bits"
	"math/rand/v2"
	"sync"
	"time"
)

// Until returns the time until the next multiple of period. The result is positive and at most
// period, which must be positive.
func Until(period time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(period).Add(period).Sub(now)
}

// Jitter returns a random delay between 50% and 150% of mean that ends on a multiple of a tenth of
// mean.
func Jitter(mean time.Duration) time.Duration {
	step := max(mean/10, 1)
	return Until(step) + (5+rand.N[time.Duration](10))*step
}

// phase offsets the times of Batch from those of other processes. It never changes.
var phase = rand.Uint64()

// Batch returns a random delay between earliest and earliest+window, with its mean in the middle.
// The window must be at least 2 ns. Any number of loops that use Batch wake the process at most
// four times per window, and at other times than they wake other processes.
func Batch(earliest, window time.Duration) time.Duration {
	// With powers of two, the times of a longer window are among those of a shorter one.
	step := time.Duration(1) << bits.Len64(uint64(window/4))
	delay := earliest + step + rand.N(window-step)
	end := uint64(time.Now().Add(delay).UnixNano())
	return delay - time.Duration((end+phase)%uint64(step))
}

// A Ticker is like a [time.Ticker] whose ticks fall on multiples of its period. The first tick can
// therefore arrive after less than a period. Later changes of the wall clock have no effect.
type Ticker struct {
	C <-chan time.Time // delivers the ticks; a slow receiver misses some

	mu    sync.Mutex
	timer *time.Timer // nil after Stop; guarded by mu
}

// NewTicker returns a running Ticker. The period must be positive. The caller must call Stop.
func NewTicker(period time.Duration) *Ticker {
	c := make(chan time.Time, 1)
	t := &Ticker{C: c}
	first := time.Now().Add(Until(period))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(time.Until(first), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.timer == nil {
			return
		}
		now := time.Now()
		t.timer.Reset(period - now.Sub(first)%period)
		select {
		case c <- now:
		default:
		}
	})
	return t
}

// Stop turns the ticker off. A tick that is already in C stays there.
func (t *Ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}
