package agentclient

import (
	"context"
	"sync"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
)

// inbox runs response and event callbacks in order on its own goroutine. A callback may therefore
// wait for an urgent call, whose response another goroutine delivers. Such a wait must suspend the
// delay of receipts; see [receiptQueue].
type inbox struct {
	mu    sync.Mutex
	queue []delivery // guarded by mu
	spare []delivery // the previous queue, for reuse; guarded by mu
	wake  notify.Signal

	receipts receiptQueue
}

// delivery is a function to run, or else the response to a call.
type delivery struct {
	run  func()
	call *call
	body []byte
}

// maxSpare is the capacity above which the inbox does not reuse its queue.
const maxSpare = 4096

func (b *inbox) init() { b.wake = make(chan struct{}, 1) }

func (b *inbox) put(f func()) { b.add(delivery{run: f}) }

func (b *inbox) putResponse(x *call, body []byte) {
	b.receipts.recordArrival(len(body))
	b.add(delivery{call: x, body: body})
}

func (b *inbox) add(d delivery) {
	b.mu.Lock()
	b.queue = append(b.queue, d)
	first := len(b.queue) == 1
	b.mu.Unlock()
	if first {
		b.wake.Set()
	}
}

// drain runs callbacks until the queue is empty.
func (b *inbox) drain() {
	var done []delivery
	for {
		b.mu.Lock()
		if cap(done) > 0 && cap(done) <= maxSpare {
			b.spare = done[:0]
		}
		if len(b.queue) == 0 {
			b.mu.Unlock()
			return
		}
		done, b.queue, b.spare = b.queue, b.spare, nil
		b.mu.Unlock()
		for i, d := range done {
			done[i] = delivery{} // the rest of the batch must not retain a delivered response
			if d.run != nil {
				d.run()
			} else {
				d.call.done(d.body, nil)
			}
			b.receipts.recordDelivery(len(d.body))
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
		return ctxerr.Of(ctx)
	}
}
