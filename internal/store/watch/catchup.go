package watch

import (
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

var errReplaying = fmt.Errorf("%w: the member is replaying its log, so its events may precede the watches: set the watches again and reread", tiers.ErrUnavailable)

// ErrSnapshot is the cause that FireSnapshot reports.
var ErrSnapshot = fmt.Errorf("%w: the member has caught up from a snapshot, which lacks the events of the skipped changes: set the watches again and reread", tiers.ErrUnavailable)

// AwaitCatchUp declares that the tree replays its history until caughtUp returns true. Until then,
// a change may be arbitrarily older than a watch that it matches, so a [tiers.SessionWatcher] loses
// its watches instead of receiving the event. It must be called before the first Fire.
func (h *Hub) AwaitCatchUp(caughtUp func() bool) { h.caughtUp = caughtUp }

// FireSnapshot is like Fire for the difference between the tree and a snapshot that replaces it.
// The difference has neither the order of the skipped changes, nor those that were undone. A
// [tiers.SessionWatcher] therefore loses its watches if one of them is persistent or recursive, or
// matches an event. It keeps an exists watch on a znode that was created and deleted again, as it
// would after a reconnect.
func (h *Hub) FireSnapshot(difference ...tiers.Event) {
	lasting := make(map[tiers.Watcher]bool)
	h.each(persistent|recursive, func(w tiers.Watcher, _ string) { lasting[w] = true })
	// Dismiss these first, so that an agent whose connection closes receives none of the events.
	for w := range lasting {
		h.dismiss(w, ErrSnapshot)
	}
	h.inexact = ErrSnapshot
	h.Fire(difference...)
	h.inexact = nil
}

// Forwarder is a watcher that forwards events to the SessionWatchers of another process.
type Forwarder interface {
	// RejectReplay precedes the event of a replayed change or a snapshot. A persistent or recursive
	// watch receives the call for every snapshot, even without an event. RejectReplay returns true
	// if it has notified the other process of the cause instead, so that the event must be dropped.
	RejectReplay(cause error) bool
}

// dismiss ends the watches of w if it needs exact events, and reports whether it did.
func (h *Hub) dismiss(w tiers.Watcher, cause error) bool {
	if f, ok := w.(Forwarder); ok {
		return f.RejectReplay(cause)
	}
	s, ok := w.(tiers.SessionWatcher)
	if ok {
		h.Remove("", tiers.ScopeAny, s)
		s.WatchesLost(cause)
	}
	return ok
}
