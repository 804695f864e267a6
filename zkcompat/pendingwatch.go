package zkcompat

import (
	"github.com/strata-coord/strata/tiers"
)

// pendingWatch describes a watch that a request sets, until the reply to that request has been
// sent.
type pendingWatch struct {
	path  string
	scope tiers.Scope // 0 if the request sets no watch
	// strict is set if the zxids of the watch's events are not comparable with those of replies. No
	// event can then be assumed to predate the watch, so a matching event always waits for the
	// reply.
	strict bool
}

// matches reports whether ev would trigger the watch.
func (a *pendingWatch) matches(ev *tiers.Event) bool {
	switch a.scope {
	case tiers.ScopeData:
		return ev.Path == a.path && ev.Type != tiers.NodeChildrenChanged
	case tiers.ScopeChildren:
		return ev.Path == a.path &&
			(ev.Type == tiers.NodeChildrenChanged || ev.Type == tiers.NodeDeleted)
	case tiers.ScopePersistent:
		return ev.Path == a.path
	case tiers.ScopeRecursive:
		return ev.Type != tiers.NodeChildrenChanged && tiers.AtOrBelow(ev.Path, a.path)
	}
	return false
}
