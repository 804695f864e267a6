package tree

import (
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// maxSealedEpochs limits a seal by xid to the most recent connections of a session.
const maxSealedEpochs = 8

// requestSearch is the result of searching the outcome window for a request ID. Searches never
// change replicated state, so their rules may differ between releases.
type requestSearch struct {
	match     *outcome // the latest record of the request, or nil
	ambiguous bool     // the request may refer to more than one write
	covered   bool     // the window holds a predecessor, so the write cannot have been evicted
	// ids are the IDs under which the write may still arrive.
	ids []tiers.RequestID
}

// outcomeOf implements Tree.OutcomeOf. For FateOpen it also returns the seals that are missing.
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

// searchID searches for the write with exactly this ID.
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

// searchXid searches all connections of a session for an xid.
//
// A lost write leaves no record. After a client has restarted its xids, even a single match is
// therefore ambiguous, unless the restart happened before sent.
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
			if n == xid && !qualified { // a qualified ID may be followed by another attempt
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
		// If a seal of the xid did not cover the match, it was meant for another write.
		sealedOther := w.sealed(sealKey{Session: session, Request: xid}) &&
			!w.sealed(sealKey{Session: session, Request: s.match.request})
		s.ambiguous = restarted || s.match.before(sent) || sealedOther
	case restarted:
		// The current connection has yet to use the xid, so a seal could hit an unrelated write.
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

// possibleIDs returns the IDs that xid can have on the first connection of a session and on the
// connections that appear in its history.
func possibleIDs(history []*outcome, xid tiers.RequestID) []tiers.RequestID {
	var epochs []requestid.Epoch
	// A session that began with plain IDs is not using qualified ones in epoch 0.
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

// before reports whether o was decided before t. It is false for the zero time.
func (o *outcome) before(t time.Time) bool { return !t.IsZero() && o.at < t.UnixMilli() }

// fenced reports whether the write was rejected for arriving late. Its position in the window then
// does not reflect the order in which the client sent it.
func (o *outcome) fenced() bool {
	err := outcomeErrors[o.code]
	return errors.Is(err, tiers.ErrSealed) || errors.Is(err, tiers.ErrSessionMoved)
}
