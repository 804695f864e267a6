package agentclient

import (
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// Touch queues a heartbeat for the session, to be sent with the next batch. If that batch is
// overdue, Touch sends it: in a busy application, run can wait seconds for a processor, while the
// caller already has one.
func (t *sessionTable) Touch(id tiers.SessionID) {
	t.mu.Lock()
	t.touched[id] = true
	if t.batchStart.IsZero() {
		t.batchStart = time.Now()
	}
	overdue := time.Since(t.batchStart) > 2*maxHeartbeatDelay
	t.mu.Unlock()

	if overdue {
		t.flush(false) // the descriptions need locks that the caller may hold
	} else {
		t.wakeSender()
	}
}

// wakeSender notifies run of queued heartbeats.
func (t *sessionTable) wakeSender() {
	t.wake.Set()
}

// run sends batched heartbeats for all locally held sessions until the client is closed.
func (t *sessionTable) run() {
	const every = ownSessionTimeout / 4
	own, last := time.NewTimer(every), time.Now() // for the client's own session
	defer own.Stop()
	for {
		select {
		case <-t.wake:
		case <-own.C:
		case <-t.c.ctx.Done():
			return
		}
		if retry.Sleep(t.c.ctx, t.delay()) != nil {
			return
		}
		// Renew the client's own session early, together with other heartbeats, to save a request.
		if time.Since(last) >= every/2 {
			t.touchOwn()
			last = time.Now()
			own.Reset(every)
		}
		t.flush(true)
	}
}

// delay returns how long to batch heartbeats. Batches are aligned to the wall clock, so that a
// member wakes up once for the heartbeats of many agents.
func (t *sessionTable) delay() time.Duration {
	grid := min(max(t.minTimeout()/heartbeatDivisor, minHeartbeatDelay), maxHeartbeatDelay)
	now := time.Now()
	return now.Truncate(grid).Add(grid).Sub(now)
}

// touchOwn queues a heartbeat for the internal session that carries sessionless writes, if it is
// open.
func (t *sessionTable) touchOwn() {
	t.c.rpc.mu.Lock()
	self := t.c.rpc.ownSession
	t.c.rpc.mu.Unlock()
	if self != 0 {
		t.mu.Lock()
		t.touched[self] = true
		t.mu.Unlock()
	}
}

// flush sends the queued heartbeats. While disconnected, it retains only those of sessions with a
// running lease, because attaching to the next member counts as a heartbeat. If describe is set,
// it adds the changed descriptions of the clients.
func (t *sessionTable) flush(describe bool) {
	l := t.c.rpc.activeLink()

	t.mu.Lock()
	var ids []int64
	now := time.Now()
	for id, isNew := range t.touched {
		if h := t.byID[id]; h != nil {
			if isNew {
				h.heartbeat = now
			}
			ids = append(ids, int64(id))
		}
	}
	clear(t.touched)
	t.batchStart = time.Time{}
	t.mu.Unlock()

	if l == nil || len(ids) == 0 {
		t.retryUnconfirmed(ids)
		return
	}

	// The response has overtaken others anyway. It bypasses the inbox too, so that no lease ends
	// behind a burst of responses, or behind a callback that waits for the member.
	x := &call{kind: protocol.KindTouch, record: ids, link: l, urgent: true}
	if describe {
		if updates := t.clientUpdates(ids); len(updates) > 0 {
			x.extension = updates
		}
	}
	x.done = func(body []byte, err error) {
		defer t.retryUnconfirmed(ids)
		var got protocol.TouchResponse
		if err != nil || wire.Unmarshal(body, &got) != nil || len(got.Safe) != len(ids) {
			return
		}
		t.c.stall.recordDelivery()
		t.c.stall.atMember.Store(got.Stalled)
		for i, id := range ids {
			t.applyReport(tiers.SessionID(id), x.sent, got.Safe[i])
		}
	}
	t.c.rpc.start(x)
}
