package watch

import (
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

var errReplaying = fmt.Errorf("%w: the member is replaying its log, so its events may precede the watches: set the watches again and reread", tiers.ErrUnavailable)

// AwaitCatchUp declares that the tree replays its history until caughtUp returns true. Until then,
// a change may be arbitrarily older than a watch that it matches, so a [tiers.SessionWatcher] loses
// its watches instead of receiving the event. It must be called before the first Fire.
func (h *Hub) AwaitCatchUp(caughtUp func() bool) { h.caughtUp = caughtUp }

// Forwarder is a watcher that forwards events to the SessionWatchers of another process.
type Forwarder interface {
	// RejectReplay precedes the event of a replayed change. It returns true if it has notified the
	// other process of the cause instead, so that the event must be dropped.
	RejectReplay(cause error) bool
}

// dismiss ends the watches of w if it must not receive replayed changes, and reports whether it did.
func (h *Hub) dismiss(w tiers.Watcher) bool {
	if f, ok := w.(Forwarder); ok {
		return f.RejectReplay(errReplaying)
	}
	s, ok := w.(tiers.SessionWatcher)
	if ok {
		h.Remove("", tiers.ScopeAny, s)
		s.WatchesLost(errReplaying)
	}
	return ok
}
