package tree

import (
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// maxSealedEpochs applies when a write that is identified only by its ZooKeeper xid is blocked. It
// is the maximum number of the session's connections on which the write is blocked.
const maxSealedEpochs = 8

// requestSearch is the result of searching the recent transaction outcomes for a request ID.
// Searches never change replicated state, so their rules may differ between releases.
type requestSearch struct {
	match     *outcome // the latest record of the request, or nil
	ambiguous bool     // the request may refer to more than one write
	covered   bool     // an earlier write's outcome is retained, so this one's was not evicted
	// ids are the IDs under which the write may still arrive.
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
	w.outcomes.each(func(o *outcome) bool {
		switch {
		case o.session != session || o.request == 0:
		case o.request == id:
			s.match = o
		case requestid.Precedes(o.request, id) && !o.fenced():
			s.covered = true
		}
		return s.match == nil
	})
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
			// a rejected write with a per-connection ID may have been retried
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
		// If the xid was blocked but the matching write was not, the block was meant for another
		// write with the same xid, so the result is ambiguous.
		sealedOther := w.sealed(sealKey{Session: session, Request: xid}) &&
			!w.sealed(sealKey{Session: session, Request: s.match.request})
		s.ambiguous = restarted || s.match.before(sent) || sealedOther
	case restarted:
		// If the current connection has yet to reach this xid, blocking the xid could reject an
		// unrelated future write. Report the result as ambiguous instead.
		s.ambiguous = !ended && lastXid < xid
	default:
		s.match = rejected
	}
	s.ids = possibleIDs(history, xid)
	return s
}

// xidHistory returns the records of a session that carry an xid, oldest first.
func (w *writes) xidHistory(session tiers.SessionID) (history []*outcome) {
	w.outcomes.each(func(o *outcome) bool {
		if _, xid, _ := requestid.Split(o.request); o.session == session && requestid.IsXid(xid) {
			history = append(history, o)
		}
		return true
	})
	slices.Reverse(history)
	return history
}

// possibleIDs returns the request IDs under which a write with this ZooKeeper xid could arrive. A
// request ID combines the xid with a connection, so the result covers the session's first
// connection and its most recent ones.
func possibleIDs(history []*outcome, xid tiers.RequestID) []tiers.RequestID {
	var epochs []requestid.Epoch
	// Include the first connection (epoch 0), unless the session began with plain xids, which name
	// no connection.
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

// fenced reports whether the write was rejected for arriving late, after it was blocked or its
// session had moved. Its position among the outcomes then does not reflect the order in which the
// client sent it.
func (o *outcome) fenced() bool {
	err := outcomeErrors[o.code]
	return errors.Is(err, tiers.ErrSealed) || errors.Is(err, tiers.ErrSessionMoved)
}
