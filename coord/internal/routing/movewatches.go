package routing

import (
	"strings"

	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/tiers"
)

// moveWatches handles the watches on paths that a route change has switched to a tier with separate
// storage. Each watcher is notified that its znode was deleted, which makes it read again. A
// recursive watch on an ancestor of such a path receives a data change event instead.
func (r *Table) moveWatches(was, now *Settings) {
	ds := differences(was.Routes, now.Routes, sameTree)
	notified := make(map[movedWatch]struct{}) // a watch may be in several trees
	for _, from := range r.trees {
		var moved, above []movedWatch
		from.Tier.EachWatch(func(w tiers.Watcher, path string) {
			x := movedWatch{w, path, clusterconf.Lookup(now.Routes, path)}
			switch old := clusterconf.Lookup(was.Routes, path); {
			case treeName(old) == from.Name && treeName(x.to) != from.Name:
				moved = append(moved, x)
			default:
				above = append(above, x)
			}
		})
		for _, x := range above {
			if _, again := notified[x]; !r.extendWatch(x, from, ds) || again {
				continue
			}
			notified[x] = struct{}{}
			x.watcher.Notify(tiers.Event{
				Type: tiers.NodeDataChanged, Path: x.path,
				Zxid: r.zxid(), ACL: tiers.OpenACL,
			})
		}
		for _, x := range moved {
			r.moveWatch(x, from, now)
			x.watcher.Notify(tiers.Event{
				Type: tiers.NodeDeleted, Path: x.path, Zxid: r.zxid(),
				ACL: tiers.OpenACL,
			})
		}
	}
}

// moveWatch removes the watch x from the tier that served its path before a route change. If the
// watch is persistent, it is set again in the new tier. A recursive watch is also set in the tiers
// of the routes below its path. If the old tier is one of those, the watch is never removed from
// it, so that it misses no event.
func (r *Table) moveWatch(x movedWatch, from *Tree, now *Settings) {
	// Ignore errors from AddWatch: the caller sends the watcher a NodeDeleted event, which makes it
	// read the path again.
	to := r.treeOf(x.to).Tier
	if from.Tier.HasWatch(x.watcher, x.path, tiers.ScopePersistent) {
		_ = to.AddWatch(x.path, tiers.ScopePersistent, x.watcher)
	}
	stays := false
	if from.Tier.HasWatch(x.watcher, x.path, tiers.ScopeRecursive) {
		_ = to.AddWatch(x.path, tiers.ScopeRecursive, x.watcher)
		for _, prefix := range now.Prefixes() {
			if tiers.AtOrBelow(prefix, x.path) {
				_, nested := r.Router.Route(prefix)
				_ = nested.AddWatch(x.path, tiers.ScopeRecursive, x.watcher) // idempotent
				stays = stays || tiers.TreeOf(nested) == tiers.TreeOf(from.Tier)
			}
		}
	}
	for scope := tiers.ScopeData; scope < tiers.ScopeAny; scope++ {
		if scope != tiers.ScopeRecursive || !stays {
			from.Tier.Unwatch(x.watcher, x.path, scope)
		}
	}
}

// movedWatch is a watch that a change of routes may affect.
type movedWatch struct {
	watcher tiers.Watcher
	path    string
	to      Route // covers path after the change
}

// extendWatch keeps a recursive watch complete after a route change, by also setting it in each
// tier that now stores part of the watched subtree. It reports whether any part of that subtree has
// changed tiers.
func (r *Table) extendWatch(x movedWatch, from *Tree, ds []difference) (changed bool) {
	if !from.Tier.HasWatch(x.watcher, x.path, tiers.ScopeRecursive) {
		return false
	}
	below := strings.TrimSuffix(x.path, "/") + "/"
	for _, d := range ds {
		if !strings.HasPrefix(d.prefix, below) {
			continue
		}
		changed = true
		if to := r.treeOf(d.b); to != from {
			_ = to.Tier.AddWatch(x.path, tiers.ScopeRecursive, x.watcher) // idempotent
		}
	}
	return changed
}
