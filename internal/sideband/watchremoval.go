package sideband

import "github.com/strata-coord/strata/tiers"

// WatchRemovalMarker is a watcher that must know where among its events a watch was removed, as a
// ZooKeeper connection does.
type WatchRemovalMarker interface{ MarkWatchRemoval() }

// MarkWatchRemoval reports the removal of a watch to w, if that is a [WatchRemovalMarker]. The
// caller must still hold the lock under which it matches changes, so that no later change has been
// delivered.
func MarkWatchRemoval(w tiers.Watcher) {
	if m, ok := w.(WatchRemovalMarker); ok {
		m.MarkWatchRemoval()
	}
}
