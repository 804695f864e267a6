package tree

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Last returns the incarnation and number of the member's last applied transaction, or zeros if
// there is none.
func (t *Tree) Last(member uint32) (incarnation uint32, number uint64) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	p := t.writes.origins[member]
	return p.incarnation, p.number
}

// Outcome returns the outcome of a transaction according to this replica. FateOpen means that the
// transaction has not been applied so far but still could be.
func (t *Tree) Outcome(id tiers.WriteID) tiers.Outcome {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.writes.outcome(id)
}

// OutcomeOf is like Outcome but identifies the write by session and request ID. A plain ZooKeeper
// xid matches writes from every connection of the session, so the result may be FateAmbiguous. The
// time argument, if not zero, is the earliest that the write can have been submitted, by the
// leaders' clocks.
func (t *Tree) OutcomeOf(
	session tiers.SessionID, request tiers.RequestID, sent time.Time,
) tiers.Outcome {
	o, _ := t.FindRequest(session, request, sent)
	return o
}

// FindRequest is like OutcomeOf. If the write could still be applied (FateOpen), it also returns
// the commands that the caller can commit to guarantee that it never will be.
func (t *Tree) FindRequest(
	session tiers.SessionID, request tiers.RequestID, sent time.Time,
) (tiers.Outcome, []Sealing) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.writes.outcomeOf(session, request, sent, t.sessions.ended.has(session))
}

// Seal guarantees that each of the given transactions will never be applied, unless it already has
// been. At most sealsKept transactions can be blocked at once, and further ones are ignored.
func (t *Tree) Seal(ss []Sealing) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writes.seal(ss, t.sessions.ended)
}
