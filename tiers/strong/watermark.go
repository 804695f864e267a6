package strong

import (
	"context"
	"sync"
)

// watermark is a number that only rises, with functions that wait for it. The zero value is 0.
// Its methods may be called concurrently.
type watermark struct {
	mu      sync.Mutex
	level   uint64
	waiters []levelWaiter // unordered; few
}

type levelWaiter struct {
	level uint64
	f     func()
}

func (w *watermark) load() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.level
}

// rise lifts the level and runs, in the caller, the functions that waited for it. A lower level
// changes nothing.
func (w *watermark) advance(to uint64) {
	w.mu.Lock()
	if to <= w.level {
		w.mu.Unlock()
		return
	}
	w.level = to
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

// then runs f once the level is reached: at once in the caller, or in the goroutine that raises it,
// where f must not block.
func (w *watermark) onReach(level uint64, f func()) {
	w.mu.Lock()
	if level > w.level {
		w.waiters = append(w.waiters, levelWaiter{level, f})
		w.mu.Unlock()
		return
	}
	w.mu.Unlock()
	f()
}

// wait returns when the level is reached. Error: ctx's.
func (w *watermark) wait(ctx context.Context, level uint64) error {
	if w.load() >= level {
		return nil
	}
	ch := make(chan struct{})
	w.onReach(level, func() { close(ch) })
	select {
	case <-ch:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
