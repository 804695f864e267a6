package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// sessionLog records the lifecycle of one session.
type sessionLog struct {
	timeout time.Duration
	touched stamp // the last heartbeat
	// renewed is the time of the latest confirmed renewal, relative to the start of the history. It
	// is negative if there was none.
	renewed time.Duration
	ended   []stamp // the times at which members reported the session's end
	closed  bool
	// early is how much too soon the session expired, given its timeout, or 0 if it did not expire
	// too soon.
	early time.Duration
	late  time.Duration // how long the session outlived its last heartbeat plus its timeout
}

// log returns the session's log, creating it if necessary. The caller must hold r.mu.
func (r *Recorder) log(id tiers.SessionID) *sessionLog {
	s := r.sessions[id]
	if s == nil {
		s = &sessionLog{renewed: -1}
		r.sessions[id] = s
	}
	return s
}

// SessionOpened records a session with its timeout.
func (r *Recorder) SessionOpened(id tiers.SessionID, timeout time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.log(id)
	s.timeout, s.touched = timeout, r.now()
}

func (r *Recorder) touched(id tiers.SessionID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log(id).touched = r.now()
}

// SessionRenewed records that a heartbeat at the given time was confirmed. The session must then
// stay alive for its timeout after that time.
func (r *Recorder) SessionRenewed(id tiers.SessionID, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.log(id); !at.IsZero() {
		s.renewed = max(s.renewed, at.Sub(r.begin))
	}
}

// SessionClosed records that the client closes the session. Call it before the close is submitted.
func (r *Recorder) SessionClosed(id tiers.SessionID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log(id).closed = true
}

// SessionEnded records that a member reports the end of the session now.
func (r *Recorder) SessionEnded(id tiers.SessionID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, at := r.log(id), r.now()
	s.ended = append(s.ended, at)
	if len(s.ended) > 1 || s.timeout == 0 {
		return
	}
	if end := s.renewed + s.timeout; s.renewed >= 0 && at.at < end {
		s.early = end - at.at
	}
	s.late = at.at - s.touched.at - s.timeout
}

// checkExpiry verifies that no session expired before its lease ended, unless its client closed it.
// If Options.ExpiryBound is set, it also verifies that no session outlived its timeout by more than
// that.
func (h *history) checkExpiry() error {
	for id, s := range h.sessions {
		switch {
		case s.closed:
		case s.early > 0:
			return h.violation("early expiry", s.ended[0], nil,
				"session %v (timeout %v, last confirmed renewal at %v) expired %v too early",
				id, s.timeout, s.renewed, s.early)
		case h.options.ExpiryBound > 0 && len(s.ended) > 0 && s.late > h.options.ExpiryBound:
			return h.violation("late expiry", s.ended[0], nil,
				"session %v expired %v after its timeout of %v had elapsed; the tolerance is %v",
				id, s.late,
				s.timeout, h.options.ExpiryBound)
		case h.options.ExpiryBound > 0 && len(s.ended) == 0 && s.timeout > 0 &&
			h.end.at-s.touched.at-s.timeout > h.options.ExpiryBound:
			return h.violation("late expiry", h.end, nil,
				"session %v has not expired, although its last heartbeat was at %v and its timeout is %v",
				id,
				s.touched.at, s.timeout)
		}
	}
	return nil
}

// checkSessions verifies the session guarantees: the transactions that a session submits to one
// member apply in order, and its reads see its own writes and never go back in time.
func (h *history) checkSessions() error {
	bySession := make(map[tiers.SessionID][]*Op)
	for _, o := range h.ops {
		if id := o.session(); id != 0 && o.done.seq != never {
			bySession[id] = append(bySession[id], o)
		}
	}
	for id, calls := range bySession {
		sortByCall(calls)
		var last *Op // the last applied transaction from the same client
		byClient := make(map[*Client]*Op)
		for _, o := range calls {
			if o.outcome != OK {
				continue
			}
			last = byClient[o.client]
			if o.query != nil { // a read must reflect all earlier writes, even those in flight
				// Check only reads that started while the session's previous write was in flight.
				// The next loop covers writes that had already completed.
				if last != nil && o.zxid < last.zxid && o.called.seq < last.done.seq {
					return h.violation("overtaken write", o.done, ops(last, o),
						"session %v read at zxid %v after submitting a transaction that was applied at zxid %v",
						id,
						o.zxid, last.zxid)
				}
				continue
			}
			if last != nil && last.zxid >= o.zxid {
				return h.violation("session order", o.done, ops(last, o),
					"session %v: a later transaction was applied at zxid %v, before an earlier one at zxid %v",
					id, o.zxid,
					last.zxid)
			}
			byClient[o.client] = o
		}
		// A read that starts after a call has completed must not return an older zxid than that
		// call.
		completed := slices.Clone(calls)
		slices.SortFunc(completed, func(a, b *Op) int { return cmp.Compare(a.done.seq, b.done.seq) })
		var newest *Op
		i := 0
		for _, o := range calls {
			for ; i < len(completed) && completed[i].done.seq < o.called.seq; i++ {
				if a := completed[i]; a.outcome == OK && (newest == nil || a.zxid > newest.zxid) {
					newest = a
				}
			}
			if o.query != nil && o.outcome == OK && newest != nil && o.zxid < newest.zxid {
				return h.violation("back in time", o.done, ops(newest, o),
					"session %v read at zxid %v after it had seen zxid %v", id, o.zxid, newest.zxid)
			}
		}
	}
	return nil
}
