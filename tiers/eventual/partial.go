package eventual

import (
	"errors"
	"maps"

	"github.com/strata-coord/strata/internal/store/crdt"
)

var errScopeUnchanged = errors.New("a member's anti-entropy response asks only for origins that the request has listed")

// baseline is the result of the last sync on a peer's connection. It makes the next sync partial.
//
// The version vectors have an entry for every run of every member that has ever written, and these
// entries keep old records deleted. Almost all of them never change again. A partial sync therefore
// compares only the origins in its scope:
//
//   - The origins that have changed on either member since the baseline; see
//     [crdt.Map.ChangedSince].
//   - The running members. They are the likeliest to have changed, so including them usually saves
//     a round trip.
//
// The request lists every origin of the scope, and has the peer's revision from the baseline. If
// other origins have changed on the peer since then, it responds only with those. The requester
// adds them to the scope and repeats the request. The peer thus keeps no state for a requester.
//
// A partial sync has the same effect as a whole one, because these invariants hold for each origin
// outside the scope:
//
//   - Each member has merged the records that the other has from it.
//   - This member's vector covers the peer's entry, and known has that entry's current value.
//   - Neither member has missed one of its tombstones that the other has dropped.
//
// A member checks that the scope includes all its changes while it holds the lock under which it
// selects records. It therefore never sends an entry without the records that have superseded the
// covered ones.
//
// Anything unusual discards the baseline, so that whole vectors are exchanged:
//
//   - The connection is new. A revision is valid only for one run of a member.
//   - Either member must reconcile, or the peer lacks more records than fit in one message.
//   - A summary of old runs has changed, which affects origins that are not listed.
//
// For example, A and B have 5,000 equal entries, and A has synced at B's revision 70. B then
// receives a late record of the stopped member C. A sends {A: 8, B: 3} and 70, and B responds that
// C has changed. A sends {A: 8, B: 3, C: 5} and 70, and receives C's record 6 and revision 71.
type baseline struct {
	// ours and theirs are the revisions of this member and the peer at the start of the last sync.
	ours, theirs uint64
	// known and relayed are the peer's whole vectors. The peer's receipt shares known, so modifying
	// it requires replicator.mu.
	known, relayed crdt.Vector
	scope          map[crdt.Origin]struct{} // the origins of the current sync
}

// openScope selects the origins for a sync that is starting, and returns this member's revision.
func (p *peer) openScope() uint64 {
	h, v := p.s.t.membership(), p.s.t.view
	v.mu.RLock()
	defer v.mu.RUnlock()
	if b := p.baseline; b != nil {
		b.scope = make(map[crdt.Origin]struct{})
		for _, m := range h.byName {
			o := crdt.Origin{Name: m.Name, Incarnation: m.Incarnation}
			if m.State == Alive && b.known[o] > 0 {
				b.scope[o] = struct{}{}
			}
		}
		p.addOwnChanges()
	}
	return v.records.Revision()
}

// addOwnChanges adds the origins that have changed on this member to the scope, if the sync is
// partial. The caller must hold view.mu.
func (p *peer) addOwnChanges() {
	if p.baseline == nil {
		return
	}
	for o := range p.s.t.view.records.ChangedSince(p.baseline.ours) {
		p.addToScope(o)
	}
}

// addToScope adds o to the scope of a partial sync. A summary of old runs makes the sync whole.
func (p *peer) addToScope(o crdt.Origin) {
	if o.Incarnation == 0 {
		p.baseline = nil
	}
	if p.baseline != nil {
		p.baseline.scope[o] = struct{}{}
	}
}

// addPeerChanges adds the origins that have changed on the peer to the scope. It fails unless the
// scope grows, so that a faulty peer cannot make this member repeat its request without a pause.
func (p *peer) addPeerChanges(changed []crdt.Origin) error {
	if p.baseline == nil {
		return errScopeUnchanged
	}
	before := len(p.baseline.scope)
	for _, o := range changed {
		p.addToScope(o)
	}
	if p.baseline != nil && len(p.baseline.scope) == before {
		return errScopeUnchanged
	}
	return nil
}

// positions returns a vector that lists exactly the origins in the scope, each with the sequence
// number after which a member lacks its records. known has at least that member's entries for the
// scope, and whole is its whole vector, with the summaries of old runs.
func (b *baseline) positions(known crdt.Vector, whole coverage) crdt.Vector {
	v := make(crdt.Vector, len(b.scope))
	for o := range b.scope {
		n, listed := known[o]
		if !listed && whole.Covers(o, 1) {
			n = maxNumber
		}
		v[o] = n
	}
	return v
}

// respondPartially fills in the response to a partial sync request.
func respondPartially(records *crdt.Map, request, response *message, limit int) {
	for o := range records.ChangedSince(request.revision) {
		if _, listed := request.known[o]; !listed {
			response.changed = append(response.changed, o)
		}
	}
	if len(response.changed) == 0 {
		fillPartially(response, records, request.known, request.relayed, limit)
	}
}

// fillPartially sets the records and vectors of x for a receiver that is at the given positions.
func fillPartially(x *message, records *crdt.Map, positions, relayed crdt.Vector, limit int) {
	x.records, x.known, x.more = records.DeltaListed(positions, relayed, limit)
	_, x.relayed, x.dropped = records.Entries(maps.Keys(positions))
	if x.more {
		x.relayed = nil
	}
}

// completeVectors updates the peer's vectors from the last response of a partial sync, and replaces
// the response's vectors with them. The caller must hold replicator.mu.
func (b *baseline) completeVectors(theirs *message) {
	for o := range b.scope {
		delete(b.known, o)
		delete(b.relayed, o)
	}
	maps.Copy(b.known, theirs.known)
	maps.Copy(b.relayed, theirs.relayed)
	theirs.known, theirs.relayed = b.known, b.relayed
}

// partialPush returns the message with the records that the peer is missing. If the push needs
// whole vectors, it discards the baseline and returns nil.
func (p *peer) partialPush() *message {
	v := p.s.t.view
	v.mu.RLock()
	defer v.mu.RUnlock()
	p.addOwnChanges()
	b := p.baseline
	if b == nil {
		return nil
	}
	x := new(message)
	fillPartially(x, v.records, b.positions(b.known, b.known), b.relayed, maxBatchBytes)
	if x.more || !covers(b.known, x.dropped) {
		p.baseline = nil
		return nil
	}
	return x
}

// setBaseline records a completed sync, which began at this member's given revision. theirs is the
// peer's last response, with whole vectors.
func (p *peer) setBaseline(revision uint64, theirs *message) {
	if p.baseline == nil {
		if theirs.revision == 0 || !p.laggingSince.IsZero() {
			return
		}
		if !covers(theirs.known, p.s.t.known().dropped) {
			return
		}
	}
	p.baseline = &baseline{ours: revision, theirs: theirs.revision,
		known: theirs.known, relayed: theirs.relayed}
}
