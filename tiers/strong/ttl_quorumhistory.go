package strong

import (
	"slices"
	"sync"
	"time"
)

const (
	// minOutage is the longest time without a quorum that does not pause the expiry of TTL znodes.
	// It is longer than an election.
	minOutage = 2 * time.Second
	// expiryPause is how long clients have after an outage to reconnect and renew their TTL znodes.
	expiryPause = 30 * time.Second
	// minSpan is the least that one span counts toward expiryPause, which bounds their number.
	minSpan = 250 * time.Millisecond
)

// quorumHistory records when the cluster is known to have had a quorum, and derives from that how
// far the expiry of TTL znodes may proceed.
//
// The history is a list of spans, and each gap between two is an outage. So is the time before the
// first span. Clients cannot renew during an outage, so expiry stays at its start until the cluster
// has had a quorum for expiryPause in total. Another outage suspends that count but does not
// restart it, so every znode is deleted after at most expiryPause with a quorum. For example, with
// outages from second 0 to 100 and from 120 to 200, the znodes whose TTL ends before second 120 are
// deleted at second 210, and the later ones from second 230.
//
// A member that was partitioned or restarted sees a gap that the cluster did not have, so members
// share their spans; see treeTime. A span is evidence of a quorum whichever member has recorded it,
// and missing evidence only prolongs a pause. No history can expire a znode before its TTL.
//
// Sessions follow a different rule, for which each has its own time; see outages. The zero value is
// ready to use, and safe for concurrent use.
type quorumHistory struct {
	mu    sync.Mutex
	spans []quorumSpan // oldest first, and no more than horizon needs; guarded by mu
}

// quorumSpan is a period without an outage.
type quorumSpan struct{ from, to time.Time }

// confirm records that the cluster has a quorum now. A healthy cluster confirms that at least once
// per maxGap.
func (h *quorumHistory) confirm(maxGap time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if n := len(h.spans); n > 0 && now.Sub(h.spans[n-1].to) <= max(minOutage, maxGap) {
		h.spans[n-1].to = now
		return
	}
	h.merge([]quorumSpan{{now, now}})
}

// addCreation records that the cluster was created a given time ago, according to the wall clock.
// No client has missed a renewal before then, so a new cluster starts without a pause.
func (h *quorumHistory) addCreation(age time.Duration) {
	if age >= -maxClockSkew {
		at := time.Now().Add(-max(age, 0))
		h.add(quorumSpan{at.Add(-expiryPause), at})
	}
}

// add records spans in any order, none of which may end in the future.
func (h *quorumHistory) add(spans ...quorumSpan) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.merge(spans)
}

func (h *quorumHistory) merge(spans []quorumSpan) {
	all := slices.Concat(h.spans, spans)
	slices.SortFunc(all, func(a, b quorumSpan) int { return a.from.Compare(b.from) })
	h.spans = nil
	for _, s := range all {
		n := len(h.spans)
		switch {
		case n == 0 || s.from.Sub(h.spans[n-1].to) > minOutage:
			h.spans = append(h.spans, s)
		case s.to.After(h.spans[n-1].to):
			h.spans[n-1].to = s.to
		}
	}
	h.spans = h.spans[max(0, h.settled()):]
}

// settled returns the index of the latest span whose preceding outage no longer pauses expiry, or
// -1 if there is none. The caller must hold h.mu.
func (h *quorumHistory) settled() int {
	var total time.Duration
	for i, s := range slices.Backward(h.spans) {
		total += min(max(s.to.Sub(s.from), minSpan), expiryPause)
		if total >= expiryPause {
			return i
		}
	}
	return -1
}

// horizon returns the time up to which TTL znodes may expire, or zero if none may.
func (h *quorumHistory) horizon() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	if i := h.settled(); i >= 0 {
		return h.spans[i].to
	}
	return time.Time{}
}

// paused reports whether an outage still pauses expiry.
func (h *quorumHistory) paused() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.settled() < len(h.spans)-1
}

// addSleep moves the history into the past by the time for which the machine was suspended, which
// Go's monotonic clock does not count.
func (h *quorumHistory) addSleep(by time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, s := range h.spans {
		h.spans[i] = quorumSpan{s.from.Add(-by), s.to.Add(-by)}
	}
}

// spanAges is the encoded form of a quorumSpan: its ends as times before a reference time.
type spanAges struct {
	_msgpack struct{} `msgpack:",as_array"`
	From, To time.Duration
}

// ages returns the spans relative to the current time.
func (h *quorumHistory) ages() (ages []spanAges) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.spans {
		ages = append(ages, spanAges{From: time.Since(s.from), To: time.Since(s.to)})
	}
	return ages
}

// addAges records the result of a call to ages that was made between two past times. It records
// only the periods that the spans cover in either case, and ignores invalid ones.
func (h *quorumHistory) addAges(ages []spanAges, earliest, latest time.Time) {
	var spans []quorumSpan
	for _, a := range ages {
		s := quorumSpan{latest.Add(-a.From), earliest.Add(-a.To)}
		if a.To >= 0 && !s.to.Before(s.from) {
			spans = append(spans, s)
		}
	}
	h.add(spans...)
}
