package client

import (
	"context"
	"sync"
)

// inbox runs response and event callbacks in order on its own goroutine. A callback may therefore
// wait for an urgent call, whose response another goroutine delivers.
type inbox struct {
	mu    sync.Mutex
	queue []func()      // guarded by mu
	wake  chan struct{} // capacity 1
}

func (b *inbox) init() { b.wake = make(chan struct{}, 1) }

func (b *inbox) put(f func()) {
	b.mu.Lock()
	b.queue = append(b.queue, f)
	b.mu.Unlock()
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// drain runs callbacks until the queue is empty.
func (b *inbox) drain() {
	for {
		b.mu.Lock()
		queue := b.queue
		b.queue = nil
		b.mu.Unlock()
		if len(queue) == 0 {
			return
		}
		for _, f := range queue {
			f()
		}
	}
}

// run runs callbacks until ctx is done.
func (b *inbox) run(ctx context.Context) {
	for {
		b.drain()
		select {
		case <-b.wake:
		case <-ctx.Done():
			return
		}
	}
}

// flush waits until all callbacks queued so far have run.
func (b *inbox) flush(ctx context.Context) error {
	over := make(chan struct{})
	b.put(func() { close(over) })
	select {
	case <-over:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
