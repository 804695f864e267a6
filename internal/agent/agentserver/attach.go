package agentserver

import (
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// An agent that fails over sends a KindAttach request for each of its sessions, without waiting for
// the responses. Consecutive requests that have arrived together form a batch, which the session
// table resumes far more cheaply; see sideband.BatchResumer. The handler starts the batch before
// it handles any other request, and before it can block. A request therefore never waits for its
// batch to fill, and the read buffer or the backlog limits the size of a batch.

// attach opens or attaches a session for the agent. Later messages refer to the attached session by
// this request's number.
func (ac *agentConn) attach(f protocol.Frame, arrival time.Time) error {
	var q protocol.Attach
	if err := wire.Unmarshal(f.Body, &q); err != nil {
		return err
	}
	size := len(f.Body)
	if !ac.quota.tryAcquire(size) {
		ac.startResuming() // the batch holds quota too
		if err := ac.admit(&f); err != nil {
			return err
		}
	}
	if err := ac.quota.addSession(tiers.SessionID(q.Session)); err != nil {
		ac.respond(f.Number, 200, func() any {
			return &protocol.AttachResponse{Err: protocol.EncodeError(err)}
		})
		ac.quota.release(size)
		return nil
	}
	h := &holder{ac: ac, number: f.Number}
	a := attachment{counts: q.Counts, client: ac.newClient(&q.Client)}
	if q.Window > 0 {
		a.window = &sessionWindow{holder: h, size: q.Window}
	}
	request := protocol.Frame{Kind: f.Kind, Number: f.Number}
	done := func(r sideband.ResumeResult) {
		h.complete(&request, a, r, arrival)
		ac.quota.release(size)
	}
	if f.Kind == protocol.KindOpen {
		timeout := time.Duration(q.Timeout)
		ac.work.Go(func() { ac.open(timeout, &a, h.cut, done) })
		return nil
	}
	r := resumeRequest(&q, a.client, h.cut)
	r.Done = done
	ac.resuming = append(ac.resuming, r)
	return nil
}

// open opens a session, subject to the rate limits. Existing sessions are never throttled.
func (ac *agentConn) open(
	timeout time.Duration, a *attachment, cut func(error), done func(sideband.ResumeResult),
) {
	if t, ok := ac.tier.(Throttler); ok && a.counts {
		settled, err := t.Enter()
		defer settled()
		if err != nil {
			done(sideband.ResumeResult{Err: err})
			return
		}
	}
	l, err := ac.cfg.Sessions.Open(sessioninfo.WithRecord(ac.ctx, a.client), timeout, cut)
	done(sideband.ResumeResult{Lease: l, Local: true, Err: err})
}

// resumeRequest returns the request to resume the session in q, without its Done.
func resumeRequest(q *protocol.Attach, client *sessioninfo.Record, cut func(error)) sideband.ResumeRequest {
	return sideband.ResumeRequest{
		Seen: tiers.Zxid(q.Seen), ID: tiers.SessionID(q.Session), Password: q.Password,
		Timeout: time.Duration(q.Timeout), Disconnect: cut, Client: client,
		Connection: sideband.Connection{ID: q.Connection, AsOf: tiers.Zxid(q.ConnectedAt)},
	}
}

// startResuming starts the batch of KindAttach requests, if there is one. Only the handler may
// call it.
func (ac *agentConn) startResuming() {
	if len(ac.resuming) == 0 {
		return
	}
	batch := ac.resuming
	ac.resuming = nil
	if table, ok := ac.cfg.Sessions.(sideband.BatchResumer); ok {
		ac.work.Go(func() { table.AttachAll(ac.ctx, batch) })
		return
	}
	for _, r := range batch { // an application's own session table
		ac.work.Go(func() {
			l, err := ac.resumeOne(r)
			r.Done(sideband.ResumeResult{Lease: l, Err: err})
		})
	}
}

// resumeOne executes r through the public interfaces of the session table. It does not call r.Done.
func (ac *agentConn) resumeOne(r sideband.ResumeRequest) (tiers.Lease, error) {
	ctx := sideband.WithConnection(sessioninfo.WithRecord(ac.ctx, r.Client), r.Connection)
	if table, ok := ac.cfg.Sessions.(tiers.SeenSessions); ok && r.Seen > 0 {
		return table.AttachSeen(ctx, r.Seen, r.ID, r.Password, r.Timeout, r.Disconnect)
	}
	return ac.cfg.Sessions.Attach(ctx, r.ID, r.Password, r.Timeout, r.Disconnect)
}

// holder is the agent's side of one attachment, as the session table sees it. If the session ends
// or moves before the attach response has been queued, holder delays that notification, so that it
// does not overtake the response.
type holder struct {
	ac        *agentConn
	number    uint64 // of the attachment
	responded bool   // guarded by ac.mu
	lost      error  // guarded by ac.mu
}

// complete records the attachment if the request has succeeded, and responds to it.
func (h *holder) complete(
	request *protocol.Frame, a attachment, r sideband.ResumeResult, arrival time.Time,
) {
	ac := h.ac
	a.Lease = r.Lease
	switch {
	case r.Err != nil:
		ac.quota.removeSession()
	case !ac.addAttachment(h.number, a):
		ac.detach(r.Lease)
		return
	}
	ac.respondTo(request, 200, func() any {
		l := r.Lease
		return &protocol.AttachResponse{
			Err: protocol.EncodeError(r.Err), Session: int64(l.ID), Password: l.Password[:],
			Timeout: int64(l.Timeout), Safe: ac.leaseReport(l.ID, arrival), Local: r.Local,
		}
	})
	ac.mu.Lock()
	h.responded = true
	lost := h.lost
	ac.mu.Unlock()
	if lost != nil {
		h.cut(lost)
	}
}

// cut notifies the agent that the session has ended or moved.
func (h *holder) cut(cause error) {
	ac := h.ac
	ac.mu.Lock()
	h.lost = cause
	responded := h.responded
	ac.mu.Unlock()
	if !responded {
		return
	}
	l, ok := ac.removeAttachment(h.number)
	if !ok {
		return
	}
	ac.quota.removeSession()
	if !ac.backlog.inUse() || !ac.throttles() {
		h.reportLoss(l.ID, cause)
		return
	}

	// The rate limiter is locked during a validation, for which the session table must not wait.
	ac.mu.Lock()
	defer ac.mu.Unlock()
	if ac.leases != nil { // otherwise the connection has closed
		ac.work.Go(func() { h.reportLoss(l.ID, cause) })
	}
}

// reportLoss rejects the session's throttled transactions, and then notifies the agent.
func (h *holder) reportLoss(id tiers.SessionID, cause error) {
	h.ac.dropThrottled(id)
	h.notifyLoss(cause)
}

// notifyLoss makes the agent take the session from its client.
func (h *holder) notifyLoss(cause error) {
	h.ac.link.Send(protocol.Message{
		Kind: protocol.KindSessionLost, Number: h.number, Size: 100,
		Body: protocol.Values(new(protocol.EncodeError(cause))),
	})
}
