// Package watchremoval lets a ZooKeeper connection order the removal of a watch among its events.
// The built-in tiers and package zkcompat share it.
package watchremoval

import "github.com/strata-coord/strata/tiers"

// Marker is a watcher that must know where among its events a watch was removed.
type Marker interface{ MarkWatchRemoval() }

// Mark reports the removal of a watch to w, if that is a [Marker]. The caller must still hold the
// lock under which it matches changes, so that no later change has been delivered.
func Mark(w tiers.Watcher) {
	if m, ok := w.(Marker); ok {
		m.MarkWatchRemoval()
	}
}
