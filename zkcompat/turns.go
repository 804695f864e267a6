package zkcompat

import (
	"sync"
	"time"
)

// The lifecycle of an output, and the turns of its users: the reader, which opens slots, and the
// goroutine that has claimed it to send.
//
// leave makes open refuse new requests.
func (o *output) leave() {
	o.mu.Lock()
	o.leaving = true
	o.tell()
	o.mu.Unlock()
}

// finish waits until everything is sent, for at most limit. No slot may be opened any more. The
// output is dead afterwards; sent reports that nothing was lost.
func (o *output) finish(limit time.Duration) (sent bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unattended()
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

// idle reports that no request waits for its reply and nobody is sending.
func (o *output) idle() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.claimed && len(o.slots) == 0
}

// stop kills an idle output and returns true. It leaves any other alone.
func (o *output) stop(why error) bool {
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

// kill ends the output: nothing more is sent. The first reason is kept.
func (o *output) kill(why error) {
	o.mu.Lock()
	if o.dead == nil {
		o.dead = why
	}
	o.tell()
	o.mu.Unlock()
}

// quiet waits until nobody is sending. The output must be dead.
func (o *output) quiet() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.claimed {
		o.await()
	}
}

// deadWith returns why nothing is sent any more; nil: the output is alive.
func (o *output) deadWith() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.dead
}

// waitTurn waits until everything before s is sent, or the connection has ended.
func (o *output) waitTurn(s *slot) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.unattended(); o.dead == nil && o.sent+1 < s.seq; {
		o.await()
	}
}

// wait lets others send while the reader waits for a change. Callers hold mu.
func (o *output) wait() {
	o.unattended()
	o.await()
}

// await waits until tell is called. Callers hold mu.
func (o *output) await() {
	if o.changed == nil {
		o.changed = sync.NewCond(&o.mu)
	}
	o.changed.Wait()
}

// tell wakes all callers of await. Callers hold mu.
func (o *output) tell() {
	if o.changed != nil {
		o.changed.Broadcast()
	}
	if o.conn != nil && o.conn.toll != nil {
		o.conn.toll.tell(o)
	}
}

// unattended says that the reader will not call settle for now, so a writer may be needed. Callers
// hold mu.
func (o *output) unattended() {
	o.attended = false
	if o.conn != nil {
		if l := o.conn.lease.Load(); l != nil {
			l.waited.Store(true)
		}
	}
	o.call()
}

// letSend lets others send while the reader waits for anything else.
func (o *output) letSend() {
	o.mu.Lock()
	o.unattended()
	o.mu.Unlock()
}

// waiting reports whether there may be something to send. Callers hold mu.
func (o *output) waiting() bool {
	return len(o.events) > 0 && !o.held() || len(o.pings) > 0 ||
		len(o.slots) > 0 && o.slots[0].filled
}

// call hands the connection to the writers if something is due and nobody is on it. Callers hold
// mu.
func (o *output) call() {
	if !o.claimed && !o.attended && o.dead == nil && o.waiting() && o.conn != nil &&
		!guardOf(o.conn).isHolding() {
		o.claimed = true
		o.conn.srv.writers.push(o.conn)
	}
}

// restart resumes sending after a leaseGuard has held the output.
func (o *output) restart() {
	o.mu.Lock()
	o.call()
	o.mu.Unlock()
}

// attend says that the reader will call settle.
func (o *output) attend() {
	o.mu.Lock()
	o.attended = true
	o.mu.Unlock()
}

// settle says that the reader is about to wait for the client. If it returns true, the reader has
// claimed the output and must send what is due first.
func (o *output) settle() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.attended = false
	if o.claimed || o.dead != nil || !o.waiting() {
		return false
	}
	o.claimed = true
	return true
}

// next appends what may be sent now to batch, which is empty. If it stays empty, the caller's claim
// has ended, unless over is true: then the output is dead, and the caller must call release.
func (o *output) next(batch []item) (_ []item, over bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dead == nil {
		batch = o.due(batch)
	}
	if len(batch) > 0 {
		o.tell()
		return batch, false
	}
	if o.dead != nil {
		return batch, true
	}
	o.claimed = false
	o.tell()
	return batch, false
}

// release ends the caller's claim.
func (o *output) release() {
	o.mu.Lock()
	o.claimed = false
	o.tell()
	o.mu.Unlock()
}
