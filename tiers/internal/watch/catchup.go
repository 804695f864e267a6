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

// dismiss removes the watches of w and notifies it, if it is a SessionWatcher. It reports whether
// it is one.
func (h *Hub) dismiss(w tiers.Watcher) bool {
	s, ok := w.(tiers.SessionWatcher)
	if ok {
		h.Remove("", tiers.ScopeAny, s)
		s.WatchesLost(errReplaying)
	}
	return ok
}
