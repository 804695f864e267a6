package zkcompat

import (
	"sync"
	"time"
)

// leave starts a graceful close of the output: open rejects new requests, and a blocked reader is
// woken.
func (o *output) leave() {
	o.mu.Lock()
	o.leaving = true
	o.broadcast()
	o.mu.Unlock()
}

// finish waits up to limit for all replies to be sent, and then closes the output. No new slots may
// be opened meanwhile. sent is true if no reply was discarded.
func (o *output) finish(limit time.Duration) (sent bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.yieldToWriters()
	if o.dead == nil && (o.claimed || len(o.slots) > 0) {
		late := time.AfterFunc(limit, func() { o.kill(errLingered) })
		defer late.Stop()
	}
	for o.dead == nil && (o.claimed || len(o.slots) > 0) {
		o.await()
	}
	if sent = o.dead == nil; sent {
		o.dead = errSent
	}
	return sent
}

// idle reports whether the reply queue is empty and no goroutine is sending.
func (o *output) idle() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.claimed && len(o.slots) == 0
}

// killIfIdle closes the output and returns true if it is idle. Otherwise it does nothing and
// returns false.
func (o *output) killIfIdle(why error) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.claimed || len(o.slots) > 0 {
		return false
	}
	if o.dead == nil {
		o.dead = why
	}
	return true
}

// kill closes the output, so that nothing more is sent. If it is already closed, the original
// reason is kept.
func (o *output) kill(why error) {
	o.mu.Lock()
	if o.dead == nil {
		o.dead = why
	}
	o.broadcast()
	o.mu.Unlock()
}

// awaitSender blocks until no goroutine holds the claim on the output. The output must already be
// closed.
func (o *output) awaitSender() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.claimed {
		o.await()
	}
}

// closeReason returns the reason why the output was closed, or nil if it is open.
func (o *output) closeReason() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.dead
}

// waitTurn blocks until all replies before s have been sent, or the connection closes.
func (o *output) waitTurn(s *slot) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.yieldToWriters(); o.dead == nil && o.sent+1 < s.seq; {
		o.await()
	}
}

// wait hands the output to the writers, and blocks the reader until the output's state changes.
// Callers hold mu.
func (o *output) wait() {
	o.yieldToWriters()
	o.await()
}

// await blocks until broadcast is called. Callers hold mu.
func (o *output) await() {
	if o.changed == nil {
		o.changed = sync.NewCond(&o.mu)
	}
	o.changed.Wait()
}

// broadcast wakes all goroutines that are blocked in await, and interrupts a rate-limit wait if the
// connection is closing. Callers hold mu.
func (o *output) broadcast() {
	if o.changed != nil {
		o.changed.Broadcast()
	}
	if o.conn != nil && o.conn.throttle != nil {
		o.conn.throttle.cancelIfClosing(o)
	}
}

// yieldToWriters records that the reader is about to block without calling tryClaim, and schedules
// a writer if output is ready. Callers hold mu.
func (o *output) yieldToWriters() {
	o.readerActive = false
	if o.conn != nil {
		if l := o.conn.lease.Load(); l != nil {
			l.waited.Store(true)
		}
	}
	o.scheduleWriter()
}

// letSend is like yieldToWriters, for callers that do not hold mu.
func (o *output) letSend() {
	o.mu.Lock()
	o.yieldToWriters()
	o.mu.Unlock()
}

// hasOutput reports whether a reply, event or ping reply may be ready to send. Callers hold mu.
func (o *output) hasOutput() bool {
	return len(o.events) > 0 && !o.eventsDelayed() || len(o.pings) > 0 ||
		len(o.slots) > 0 && o.slots[0].filled
}

// scheduleWriter claims the output and queues the connection for the writers, if output is ready
// and neither the reader nor another sender will send it. Callers hold mu.
func (o *output) scheduleWriter() {
	if !o.claimed && !o.readerActive && o.dead == nil && o.hasOutput() && o.conn != nil &&
		!guardOf(o.conn).isHolding() {
		o.claimed = true
		o.conn.srv.writers.push(o.conn)
	}
}

// restart resumes sending after a leaseGuard has held the output.
func (o *output) restart() {
	o.mu.Lock()
	o.scheduleWriter()
	o.mu.Unlock()
}

// markReaderActive records that the reader will call tryClaim, so that no writer needs to be
// scheduled.
func (o *output) markReaderActive() {
	o.mu.Lock()
	o.readerActive = true
	o.mu.Unlock()
}

// tryClaim is called by the reader before it waits for client input. If it returns true, the reader
// has claimed the output, and must first send what is ready.
func (o *output) tryClaim() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.readerActive = false
	if o.claimed || o.dead != nil || !o.hasOutput() {
		return false
	}
	o.claimed = true
	return true
}

// next appends the output that is ready to batch, which must be empty. If nothing is ready, it
// releases the caller's claim. The exception is a closed output: over is then true, and the caller
// must call release.
func (o *output) next(batch []item) (_ []item, over bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dead == nil {
		batch = o.collectBatch(batch)
	}
	if len(batch) > 0 {
		o.broadcast()
		return batch, false
	}
	if o.dead != nil {
		return batch, true
	}
	o.claimed = false
	o.broadcast()
	return batch, false
}

// release gives up the caller's exclusive right to send.
func (o *output) release() {
	o.mu.Lock()
	o.claimed = false
	o.broadcast()
	o.mu.Unlock()
}
