package agentserver

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

const (
	// renewalTimeout limits how long a heartbeat response waits for confirmation by a quorum.
	renewalTimeout = time.Second
	// timeoutPrecision is how late that timeout may be. It limits the checks during an outage.
	timeoutPrecision = 50 * time.Millisecond
	// maxRenewalCheck is the longest time between two checks of the waiting heartbeats. A session
	// that ends needs no renewal, so no signal follows. It exceeds the interval between batches.
	maxRenewalCheck = 250 * time.Millisecond
	// renewalPoll replaces maxRenewalCheck for a session table that is not a lease.Notifier.
	renewalPoll = 10 * time.Millisecond
)

// heartbeat is a KindTouch request. It is also the record of its response, so the lease reports are
// as recent as the write.
type heartbeat struct {
	conn    *agentConn
	number  uint64
	size    int // of the request's body
	arrival time.Time
	ids     []int64
	settled int // the length of the prefix of ids that awaits no renewal
}

// touch forwards heartbeats. It responds once a quorum has confirmed them, so that the agent can
// extend its leases, or after renewalTimeout with the current state.
func (ac *agentConn) touch(f protocol.Frame, arrival time.Time) error {
	h := &heartbeat{conn: ac, number: f.Number, size: len(f.Body), arrival: arrival}
	var updates []protocol.ClientUpdate
	if err := wire.Unmarshal(f.Body, &h.ids, &updates); err != nil {
		return err
	}
	if len(h.ids) > maxSessions {
		return fmt.Errorf("%w: the agent sent too many sessions in one heartbeat (%d)", protocol.ErrFrame,
			len(h.ids))
	}
	ac.updateClients(updates[:min(len(updates), len(h.ids))])
	for _, id := range h.ids {
		if ac.checkSession(tiers.SessionID(id)) == nil {
			ac.cfg.Sessions.Touch(tiers.SessionID(id))
		}
	}
	if h.confirmed() {
		h.respond()
		return nil
	}
	if err := ac.admit(&f); err != nil {
		return err
	}
	ac.work.Add(1)
	ac.server.awaitRenewal(h)
	return nil
}

// confirmed reports whether a quorum has renewed all the leases since the request arrived.
func (h *heartbeat) confirmed() bool {
	for ac := h.conn; h.settled < len(h.ids); h.settled++ {
		id := tiers.SessionID(h.ids[h.settled])
		report := ac.leaseReport(id, h.arrival)
		if !report.Owns || report.Certainty != protocol.CertaintyKnown {
			continue
		}
		ac.mu.Lock()
		timeout := ac.leases[ac.held[id]].Timeout
		ac.mu.Unlock()
		if time.Duration(report.For) < timeout {
			return false
		}
	}
	return true
}

func (h *heartbeat) respond() {
	h.conn.link.Send(protocol.Message{
		Kind: protocol.KindResponse, Number: h.number, Urgent: true, Size: 20 * len(h.ids), Record: h,
	})
}

// Code implements wire.Record for encoding.
func (h *heartbeat) Code(c *wire.Codec) {
	response := protocol.TouchResponse{Safe: make([]protocol.LeaseReport, len(h.ids))}
	for i, id := range h.ids {
		response.Safe[i] = h.conn.leaseReport(tiers.SessionID(id), h.arrival)
	}
	if table, ok := h.conn.cfg.Sessions.(sideband.StallReporter); ok {
		response.Stalled = int64(table.WritesStalledFor())
	}
	response.Code(c)
}

// finishIfDue responds to a waiting heartbeat and returns true, unless it must keep waiting.
func (h *heartbeat) finishIfDue() bool {
	ac := h.conn
	if ac.ctx.Err() == nil && !h.confirmed() && time.Since(h.arrival) < renewalTimeout {
		return false
	}
	h.respond()
	ac.quota.release(h.size)
	ac.work.Done()
	return true
}

// renewalQueue holds the heartbeats of all connections that await a quorum. It is safe for
// concurrent use.
//
// The member confirms heartbeats in batches, so one goroutine checks them all after each batch.
type renewalQueue struct {
	mu       sync.Mutex
	arrived  []*heartbeat // not yet taken by checkRenewals, oldest first; guarded by mu
	checking bool         // checkRenewals is running; guarded by mu
}

// awaitRenewal takes over a heartbeat that holds quota and counts toward its connection's work.
func (s *Server) awaitRenewal(h *heartbeat) {
	q := &s.renewals
	q.mu.Lock()
	defer q.mu.Unlock()
	if h.finishIfDue() { // the signal of its renewal may have been consumed since the caller's check
		return
	}
	q.arrived = append(q.arrived, h)
	if !q.checking {
		q.checking = true
		s.work.Go(s.checkRenewals)
	}
}

// checkRenewals responds to the waiting heartbeats as they become due, until none is left.
func (s *Server) checkRenewals() {
	renewed, interval := notify.Signal(nil), renewalPoll
	if table, ok := s.cfg.Sessions.(lease.Notifier); ok {
		renewed, interval = table.Renewals(), maxRenewalCheck
	}
	q := &s.renewals
	for waiting := q.take(nil); len(waiting) > 0; waiting = q.take(waiting) {
		timeout := max(renewalTimeout-time.Since(waiting[0].arrival), timeoutPrecision)
		_ = renewed.WaitFor(s.ctx, min(interval, timeout)) // after Close, all heartbeats are due
		waiting = slices.DeleteFunc(q.take(waiting), (*heartbeat).finishIfDue)
	}
}

// take appends the heartbeats that have arrived to waiting. If the result is empty, checkRenewals
// must return.
func (q *renewalQueue) take(waiting []*heartbeat) []*heartbeat {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting = append(waiting, q.arrived...)
	q.arrived, q.checking = nil, len(waiting) > 0
	return waiting
}
