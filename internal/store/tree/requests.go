package tree

import (
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// maxSealedEpochs limits the cost of permanently rejecting (sealing) a write that is known only by
// its ZooKeeper xid. The xid is sealed separately for each of the session's connections, and for at
// most this many.
const maxSealedEpochs = 8

// requestSearch is the result of searching the recent transaction outcomes for a request ID.
// Searches never change replicated state, so their rules may differ between releases.
type requestSearch struct {
	match     *outcome // the latest record of the request, or nil
	ambiguous bool     // the request may refer to more than one write
	covered   bool     // an earlier write's outcome is retained, so this one's was not evicted
	// ids lists the request IDs that the write could have if it is still in flight.
	ids []tiers.RequestID
}

// outcomeOf looks up the outcome of a write by session and request ID. If the write could still be
// applied, it also returns the commands that would block it permanently (see Tree.Seal).
func (w *writes) outcomeOf(
	session tiers.SessionID, request tiers.RequestID, sent time.Time, ended bool,
) (x tiers.Outcome, missing []Sealing) {
	var s requestSearch
	if requestid.IsXid(request) {
		s = w.searchXid(session, request, sent, ended)
	} else {
		s = w.searchID(session, request)
	}
	if s.match != nil {
		x = s.match.public()
	}
	first := w.outcomes.oldest()
	covered := s.covered || w.outcomes.whole && w.outcomes.base == 0 ||
		first != nil && first.before(sent)
	switch {
	case s.ambiguous:
		x = tiers.Outcome{Fate: tiers.FateAmbiguous, Write: x.Write}
	case s.match != nil:
	case !covered:
		x.Fate = tiers.FateForgotten
	default:
		x.Fate = tiers.FateNever
		for _, id := range s.ids {
			if !ended && !w.sealed(sealKey{Session: session, Request: id}) {
				x.Fate = tiers.FateOpen
				missing = append(missing, Sealing{Session: session, Request: id})
			}
		}
	}
	x.Session, x.Request = session, request
	return x, missing
}

// searchID searches the recent transaction outcomes for the session's write with exactly this
// request ID.
func (w *writes) searchID(session tiers.SessionID, id tiers.RequestID) requestSearch {
	s := requestSearch{ids: []tiers.RequestID{id}}
	for o := range w.outcomes.each {
		switch {
		case o.session != session || o.request == 0:
		case o.request == id:
			s.match = o
		case requestid.Precedes(o.request, id) && !o.fenced():
			s.covered = true
		}
		if s.match != nil {
			break
		}
	}
	return s
}

// searchXid searches the recent transaction outcomes for a session's write with the given ZooKeeper
// xid, on any of its connections.
//
// Some clients restart their xids when they reconnect, and a write that never arrived leaves no
// record. After such a restart, even a single match may be a different write, so the result is
// ambiguous unless the restart happened before the write was sent.
func (w *writes) searchXid(
	session tiers.SessionID, xid tiers.RequestID, sent time.Time, ended bool,
) (s requestSearch) {
	var (
		restarted bool
		lastXid   tiers.RequestID
		lastEpoch requestid.Epoch
		rejected  *outcome
	)
	history := w.xidHistory(session)
	for _, o := range history {
		epoch, n, qualified := requestid.Split(o.request)
		if o.fenced() {
			// This write was rejected for arriving late. That is final only if its request ID is a
			// plain xid; with a per-connection ID, it may have been retried on another connection.
			if n == xid && !qualified {
				rejected = o
			}
			continue
		}
		if n <= lastXid || epoch.Restarted() && epoch != lastEpoch {
			if restarted = !o.before(sent); !restarted {
				s.match, rejected = nil, nil
			}
		}
		lastXid, lastEpoch = n, epoch
		s.covered = s.covered || n < xid && !restarted
		if n == xid {
			s.match = o
		}
	}
	switch {
	case s.match != nil:
		// An earlier lookup may have barred this xid from being applied. If that did not cover the
		// write found here, two writes share the xid, so the result is ambiguous.
		sealedOther := w.sealed(sealKey{Session: session, Request: xid}) &&
			!w.sealed(sealKey{Session: session, Request: s.match.request})
		s.ambiguous = restarted || s.match.before(sent) || sealedOther
	case restarted:
		// The client restarted its xid numbering when it reconnected. If it has yet to reach this
		// xid again, barring the xid could reject an unrelated future write, so report the outcome
		// as ambiguous instead.
		s.ambiguous = !ended && lastXid < xid
	default:
		s.match = rejected
	}
	s.ids = possibleIDs(history, xid)
	return s
}

// xidHistory returns the records of a session that carry an xid, oldest first.
func (w *writes) xidHistory(session tiers.SessionID) (history []*outcome) {
	for o := range w.outcomes.each {
		if _, xid, _ := requestid.Split(o.request); o.session == session && requestid.IsXid(xid) {
			history = append(history, o)
		}
	}
	slices.Reverse(history)
	return history
}

// possibleIDs returns the request IDs under which a write with this ZooKeeper xid could arrive. A
// request ID combines the xid with a connection, so the result covers the session's first
// connection and its most recent ones.
func possibleIDs(history []*outcome, xid tiers.RequestID) []tiers.RequestID {
	var epochs []requestid.Epoch
	// The write may have been sent on the session's first connection (epoch 0). Include that
	// connection, unless the session's oldest recorded request ID is a plain xid, which names no
	// connection.
	if len(history) == 0 || !requestid.IsXid(history[0].request) {
		epochs = append(epochs, 0)
	}
	for _, o := range slices.Backward(history) {
		e, _, qualified := requestid.Split(o.request)
		if qualified && len(epochs) < maxSealedEpochs && !slices.Contains(epochs, e) {
			epochs = append(epochs, e)
		}
	}
	ids := []tiers.RequestID{xid}
	for _, e := range epochs {
		ids = append(ids, e.Attempts(xid)...)
	}
	return ids
}

// before reports whether the transaction with outcome o was applied or rejected before t. It is
// false for the zero time.
func (o *outcome) before(t time.Time) bool { return !t.IsZero() && o.at < t.UnixMilli() }

// fenced reports whether the write was rejected for arriving late: after an outcome lookup had
// reported it as never applied, or after its session had moved. Its position among the recorded
// outcomes then does not reflect the order in which the client sent it.
func (o *outcome) fenced() bool {
	err := outcomeErrors[o.code]
	return errors.Is(err, tiers.ErrSealed) || errors.Is(err, tiers.ErrSessionMoved)
}
