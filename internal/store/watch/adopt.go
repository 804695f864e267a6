package watch

import "github.com/strata-coord/strata/tiers"

// Adopt takes over a watch from another tree. now describes the znode in this tree; its type is
// ignored, and its ACL is nil if the znode is missing. existed specifies whether the other tree had
// the znode. The caller must prevent changes to the tree during the call.
//
// If the znode exists in only one of the trees, w is notified of a creation or deletion. If it
// exists in both, it is reported as changed, because its zxids are new and its data may be too. A
// one-shot watch that fires in this way is not set again.
func (h *Hub) Adopt(w tiers.Watcher, scope tiers.Scope, existed bool, now tiers.Event) {
	exists, fired := now.ACL != nil, false
	notify := func(eventType tiers.EventType) {
		now.Type, fired = eventType, true
		w.Notify(now)
	}
	switch {
	case !exists && existed:
		now.ACL = tiers.OpenACL
		notify(tiers.NodeDeleted)
	case !exists, scope == tiers.ScopeChildren:
	case existed:
		notify(tiers.NodeDataChanged)
	default:
		notify(tiers.NodeCreated)
	}
	if exists && (scope == tiers.ScopeChildren || scope == tiers.ScopePersistent) {
		now.Data = nil
		notify(tiers.NodeChildrenChanged)
	}
	if !fired || scope == tiers.ScopePersistent || scope == tiers.ScopeRecursive {
		h.Add(now.Path, scope, w)
	}
}
