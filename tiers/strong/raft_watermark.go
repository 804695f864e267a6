package strong

import (
	"slices"
	"sync"
	"sync/atomic"
)

// watermark is a monotonically increasing number for which callers can wait. The zero value is
// ready to use, and it is safe for concurrent use.
type watermark struct {
	mu      sync.Mutex
	level   atomic.Uint64 // written under mu
	waiters []levelWaiter // unordered and usually short
}

type levelWaiter struct {
	level uint64
	f     func()
	done  <-chan struct{} // the result of reached, or nil for onReach
}

func (w *watermark) load() uint64 { return w.level.Load() }

// advance raises the watermark and runs the callbacks that have become due on the calling
// goroutine. It ignores values that do not exceed the current one.
func (w *watermark) advance(to uint64) {
	w.mu.Lock()
	if to <= w.load() {
		w.mu.Unlock()
		return
	}
	w.level.Store(to)
	var due []func()
	rest := w.waiters[:0]
	for _, x := range w.waiters {
		if x.level <= to {
			due = append(due, x.f)
		} else {
			rest = append(rest, x)
		}
	}
	clear(w.waiters[len(rest):])
	w.waiters = rest
	w.mu.Unlock()
	for _, f := range due {
		f()
	}
}

// onReach calls f once the watermark reaches level. If it already has, f runs immediately.
// Otherwise f runs on the goroutine that calls advance, and must not block.
func (w *watermark) onReach(level uint64, f func()) { w.add(levelWaiter{level: level, f: f}) }

func (w *watermark) add(x levelWaiter) {
	w.mu.Lock()
	if x.level > w.load() {
		w.waiters = append(w.waiters, x)
		w.mu.Unlock()
		return
	}
	w.mu.Unlock()
	x.f()
}

// reached returns a channel that is closed once the watermark reaches level. A caller that stops
// waiting must call abandon, because the watermark may never get there.
func (w *watermark) reached(level uint64) <-chan struct{} {
	ch := make(chan struct{})
	w.add(levelWaiter{level: level, f: func() { close(ch) }, done: ch})
	return ch
}

// abandon removes the waiter for a result of reached, unless that channel is already closed.
func (w *watermark) abandon(done <-chan struct{}) {
	select {
	case <-done:
		return
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiters = slices.DeleteFunc(w.waiters, func(x levelWaiter) bool { return x.done == done })
}
