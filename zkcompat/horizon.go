package zkcompat

import (
	"fmt"
	"math"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

var errUnordered = fmt.Errorf("%w: the result cannot be ordered with the events that the connection's watches have missed; reconnect", tiers.ErrUnavailable)

// horizon bounds the states of the replicated tree that a connection's replies may show, after its
// watches may have missed changes. Most connections never need one. output.mu guards it.
//
// A client restores its watches from the last zxid that it received, so that zxid must not pass a
// change that a watch has missed. The next server also uses it to avoid older states, so a reply
// that shows a later change fails. Only an agent without a member sends such replies, because its
// cache must stay readable.
type horizon struct {
	checked tiers.Zxid // all watches are known to have reported the changes up to this zxid
	// lastUnchecked is the last request whose result does not prove that the watches have been
	// checked since.
	lastUnchecked uint64
	// reported is a zxid that includes all changes whose events have been sent without an exact date.
	reported tiers.Zxid
	// unrestored holds the watches that the client has yet to restore.
	unrestored map[treeID]*unrestoredWatches
}

// watchGap describes a watch that is complete only up to a zxid. The zero value means that there is
// no such watch.
type watchGap struct {
	since tiers.Zxid
	// lastUnchecked is the connection's last request when the watch was set, if an agent checks the
	// watch later. It is untilReconnect if the client has to restore the watch.
	lastUnchecked uint64
}

const untilReconnect = math.MaxUint64

// needHorizon returns the connection's horizon, and creates it if necessary. Callers hold mu.
func (o *output) needHorizon() *horizon {
	if o.horizon == nil {
		o.horizon = &horizon{checked: math.MaxInt64, unrestored: make(map[treeID]*unrestoredWatches)}
	}
	return o.horizon
}

// withholds reports whether e must be discarded, because it could overtake the event of a watch that
// was not restored. The connection closes when service returns, and the client then restores its
// watches from a zxid that precedes e. h may be nil.
func (h *horizon) withholds(tree treeID, e *event) bool {
	return h != nil && h.lastUnchecked == untilReconnect && tree == replicatedTree &&
		e.zxid > h.checked
}

// markUnchecked records that s has set a watch that an agent has yet to check for changes after the
// given zxid. Callers hold mu.
func (o *output) markUnchecked(s *slot, since tiers.Zxid) {
	s.gap = watchGap{since, max(s.gap.lastUnchecked, o.lastSeq())}
}

// chooseZxid sets the zxid to which the reply in s may advance the client. It fails the request if
// its result lies outside the horizon. Callers hold mu.
func (o *output) chooseZxid(s *slot) {
	if s.gap != (watchGap{}) {
		h := o.needHorizon()
		h.checked = min(h.checked, s.gap.since)
		h.lastUnchecked = max(h.lastUnchecked, s.gap.lastUnchecked)
	}
	limit, unchecked := o.events.maxZxid(), s.receipt.View.Unchecked
	if unchecked { // a needlessly high zxid would have to go back for a watch on older cached data
		limit = min(limit, o.lastChangeShown(s))
	}
	if h := o.horizon; h != nil {
		if !unchecked {
			o.checkHorizon(s)
		}
		limit = min(limit, h.checked)
	}
	// A result of another tree does not advance the client's zxid. A member without a quorum must
	// have reached that zxid to resume the session; see leases.resume.
	otherTree := max(s.receipt.Seq, s.receipt.View.Seq) != 0 && o.zxidShown(s) == 0
	if s.zxid == zxidOrdinary && !otherTree {
		s.headerZxid = min(s.position(), limit)
	}
}

// checkHorizon advances the horizon to a result for which the tier has checked its watches, and
// fails the request if the result is still outside. Callers hold mu.
func (o *output) checkHorizon(s *slot) {
	h := o.horizon
	if s.seq > h.lastUnchecked {
		h.checked = max(h.checked, s.receipt.View.Zxid)
		if len(s.receipt.Results) > 0 {
			h.checked = max(h.checked, s.receipt.Zxid)
		}
	}
	// A write keeps its result even if an undated event has overtaken it. Otherwise an ordinary
	// failover would hide the outcome of an applied write.
	at := o.zxidShown(s)
	overtaken := at < h.reported && len(s.receipt.Results) == 0
	if at > 0 && (overtaken || o.lastChangeShown(s) > h.checked) {
		s.err, s.receipt, s.parts = errUnordered, receipt{}, nil
	}
}

// zxidShown returns the state of the replicated tree that s shows, or 0 if it shows none.
func (o *output) zxidShown(s *slot) tiers.Zxid {
	if path := s.subject.path; s.op != jute.OpMultiRead &&
		(path == "" || o.events.treeOf(path) != replicatedTree) {
		return 0
	}
	return tiers.Zxid(s.positionIn(replicatedTree))
}

// lastChangeShown returns a zxid that includes every change of the replicated tree that s shows.
func (o *output) lastChangeShown(s *slot) tiers.Zxid {
	at := o.zxidShown(s)
	if stat := &s.receipt.View.Stat; s.err == nil && (s.op == jute.OpExists ||
		s.op == jute.OpGetData || s.op == jute.OpGetChildren || s.op == jute.OpGetChildren2) {
		return min(at, max(stat.Mzxid, stat.Pzxid))
	}
	return at
}
