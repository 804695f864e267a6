package agentclient

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// Each holder of a session has one tiers.Pipeline at the agent and one at the member. The member's
// pipeline stops the writes that were sent before the agent learned of a dropped write. The agent's
// stops all others, including those that it would resend after a failover.
//
// Other trees need no quorum, so a failed pipeline does not stop their writes. Those are dropped
// only with the connection to the member, which the agent tracks separately.

// writeState tracks the writes of one holder. sessionTable.mu guards it.
type writeState struct {
	inFlight int            // incomplete writes to the replicated tree
	sentOn   *protocol.Link // the connection on which the last of those was sent
	// unreplicated counts the incomplete writes to other trees, and lost is the lowest request
	// number of such a write that may have been dropped, or 0.
	unreplicated int
	lost         uint64
	// applied is the highest request number of a write that may have been applied.
	applied uint64
}

// admit assigns a new write to the holder of its session. It returns an error if the write must not
// be sent.
func (t *sessionTable) admit(w *write) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.byID[w.txn.Session]
	if h == nil {
		if _, moved := t.taken[w.txn.Session]; moved {
			return tiers.ErrSessionMoved
		}
		return w.refusal()
	}
	if w.strict = w.txn.Pipeline != nil; !w.strict {
		w.txn.Pipeline = h.lease.Pipeline
		switch {
		case w.replicated && h.writes.inFlight == 0:
			w.txn.Pipeline.Reset()
		case !w.replicated && h.writes.unreplicated == 0:
			h.writes.lost = 0
		}
	}
	if err := w.refusal(); err != nil {
		return err
	}
	w.holder, h.mayOwn = h, h.mayOwn || w.ephemeral()
	if w.replicated {
		w.record.Restart = h.writes.inFlight == 0
		h.writes.inFlight++
	} else {
		h.writes.unreplicated++
	}
	return nil
}

// refusal returns an error if the pipeline of w does not allow it to be sent.
func (w *write) refusal() error {
	if err := w.txn.Pipeline.Err(); w.replicated || !errors.Is(err, tiers.ErrUnavailable) {
		return err
	}
	return nil
}

// errReconnect makes a ZooKeeper client reconnect immediately. ErrUnavailable would leave it unable
// to use eventual routes until a quorum returns.
var errReconnect = fmt.Errorf("%w: attach the session again, because an earlier write may have been lost with the connection to the member", tiers.ErrSessionMoved)

// checkOrder returns an error if w, whose request number is n, must not be sent or resent.
func (t *sessionTable) checkOrder(w *write, n uint64) error {
	if err := w.refusal(); err != nil || w.replicated || w.holder == nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch lost := w.holder.writes.lost; {
	case lost == 0 || n < lost:
		return nil
	case w.strict:
		return errReconnect
	}
	return sideband.ErrWriteGap
}

// markLost records that w will get no response from a member. Its request number n is 0 if it was
// refused before it got one.
func (t *sessionTable) markLost(w *write, n uint64) {
	if w.replicated {
		w.txn.Pipeline.Fail(sideband.ErrWriteGap)
		return
	}
	if w.holder != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		if s, n := &w.holder.writes, max(n, 1); s.lost == 0 || n < s.lost {
			s.lost = n
		}
	}
}

// attachmentFor returns the attachment in which w is about to be sent on l, or 0 if this client
// does not hold its session.
func (t *sessionTable) attachmentFor(w *write, l *protocol.Link) uint64 {
	if w.holder == nil {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.replicated {
		w.holder.writes.sentOn = l
	}
	return w.holder.attachment
}

// complete delivers the result of w.
func (t *sessionTable) complete(w *write, r tiers.Receipt, err error) {
	if w.holder != nil {
		t.mu.Lock()
		if w.claims {
			w.holder.creating--
		}
		if w.replicated {
			w.holder.writes.inFlight--
		} else {
			w.holder.writes.unreplicated--
		}
		t.mu.Unlock()
	}
	w.answer.Complete(r, err)
}

// markApplied records that w, whose request number is n, may have been applied. Earlier reads of
// its session must then not be resent.
func (t *sessionTable) markApplied(w *write, n uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.holder != nil {
		w.holder.writes.applied = max(w.holder.writes.applied, n)
	}
	if w.txn.Session == 0 {
		t.appliedSessionless = max(t.appliedSessionless, n)
	} else {
		t.appliedInSession = max(t.appliedInSession, n)
	}
}

// isOvertaken reports whether a write that the session sent after request n may have been applied.
func (t *sessionTable) isOvertaken(id tiers.SessionID, n uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.byID[id]; h != nil {
		return h.writes.applied > n
	}
	if id == 0 {
		return t.appliedSessionless > n
	}
	return t.appliedInSession > n
}

// failOvertakenReads fails the unanswered ordered reads (Follow) that precede a write of their
// session that may have been applied. If resent, they could observe that write or its consequences,
// on any path. The caller must have determined the outcomes of all unanswered writes.
func (d *dispatcher) failOvertakenReads() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range slices.Sorted(maps.Keys(d.calls)) {
		x := d.calls[n]
		q, ok := x.record.(*protocol.Query)
		if ok && x.kind == protocol.KindFollow && x.link == nil && !x.sent.IsZero() &&
			d.c.sessions.isOvertaken(tiers.SessionID(q.Session), n) {
			delete(d.calls, n)
			d.c.inbox.put(func() { x.abandon(errConnLost) })
		}
	}
}
