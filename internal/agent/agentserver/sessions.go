package agentserver

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// leaseReport returns how long the session is guaranteed not to expire, counted from the request's
// arrival.
func (ac *agentConn) leaseReport(id tiers.SessionID, arrival time.Time) protocol.LeaseReport {
	if id == 0 {
		return protocol.LeaseReport{}
	}
	until := lease.Unknown()
	if ac.checkSession(id) == nil {
		until = ac.cfg.Sessions.SafeUntil(id)
	}
	switch {
	case until.IsZero():
		return protocol.LeaseReport{Certainty: protocol.CertaintyKnown}
	case lease.IsUnknown(until):
		return protocol.LeaseReport{Certainty: protocol.CertaintyUnknown}
	}
	return protocol.LeaseReport{
		Owns: true, For: int64(until.Sub(arrival)), Certainty: protocol.CertaintyKnown,
	}
}

// attachment is a session that the agent has attached on this connection.
type attachment struct {
	tiers.Lease

	counts bool // see protocol.Attach.Counts
	client *sessioninfo.Record
	window *sessionWindow // nil unless the agent has requested one
}

// throttles reports whether rate limits may be delaying the agent's requests.
func (ac *agentConn) throttles() bool {
	t, ok := ac.tier.(Throttler)
	return ok && t.Throttles()
}

// flushThrottled submits the delayed transactions of a session that is leaving this connection.
func (ac *agentConn) flushThrottled(id tiers.SessionID) {
	if h, ok := ac.tier.(Throttler); ok {
		h.LetGo(id)
	}
}

// dropThrottled rejects the rate-limited transactions that are still queued for a session that has
// ended or moved, unless the agent has reattached it.
func (ac *agentConn) dropThrottled(id tiers.SessionID) {
	ac.mu.Lock()
	_, here := ac.held[id]
	ac.mu.Unlock()
	if h, ok := ac.tier.(Throttler); ok && !here {
		h.Drop(id)
	}
}

// detach releases a session, which stays alive until its timeout.
func (ac *agentConn) detach(l tiers.Lease) {
	ac.flushThrottled(l.ID)
	ac.quota.detachSession(l)
	ac.cfg.Sessions.Detach(l)
}

// addAttachment records that the agent has attached a session under the given number. It returns
// false if the connection has closed. If the number is already in use, it closes the connection and
// returns false.
func (ac *agentConn) addAttachment(attachment uint64, l attachment) bool {
	ac.mu.Lock()
	defer ac.mu.Unlock()
	if _, taken := ac.leases[attachment]; taken {
		ac.link.Fail(fmt.Errorf("%w: the agent attached two sessions with the same handle %d", protocol.ErrFrame,
			attachment))
		return false
	}
	if ac.leases == nil {
		return false
	}
	ac.leases[attachment], ac.held[l.ID] = l, attachment
	if l.counts {
		ac.counted++
	}
	return true
}

// removeAttachment forgets the session that the agent attached under the given number, and returns
// its lease if there was one.
func (ac *agentConn) removeAttachment(attachment uint64) (tiers.Lease, bool) {
	ac.mu.Lock()
	defer ac.mu.Unlock()
	l, ok := ac.leases[attachment]
	delete(ac.leases, attachment)
	l.window.end()
	if l.counts {
		ac.counted--
	}
	if ok && ac.held[l.ID] == attachment {
		delete(ac.held, l.ID)
	}
	return l.Lease, ok
}

func (ac *agentConn) closeSession(f protocol.Frame) error {
	var q protocol.CloseSession
	if err := wire.Unmarshal(f.Body, &q); err != nil {
		return err
	}
	if err := ac.admit(&f); err != nil {
		return err
	}
	ac.work.Go(func() {
		l, ok := ac.removeAttachment(q.Attachment)
		var err error
		if ok {
			ac.quota.removeSession()
		} else {
			l, err = ac.resumeOne(resumeRequest(&q.Lease, nil, func(error) {}))
		}
		p := tiers.Completed(tiers.Receipt{}, err)
		if err == nil {
			ac.flushThrottled(l.ID)
			p = ac.cfg.Sessions.Close(context.WithoutCancel(ac.ctx), l)
		}
		p.Then(func(r tiers.Receipt, err error) {
			ac.respond(f.Number, 100, func() any {
				a := protocol.EncodeResponse(&r, err)
				return &a
			})
			ac.finish(&f)
		})
	})
	return nil
}
