package strong

import "github.com/strata-coord/strata/tiers"

// AddWatch registers w to be notified of future changes at path within the given scope.
func (t *Tier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if err := t.diverged(); err != nil {
		return &tiers.OpError{Op: "watch", Path: path, Err: err}
	}
	return t.tree.AddWatch(path, scope, w)
}

// HasWatch reports whether w has a watch with the given scope on path.
func (t *Tier) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return t.tree.Hub().Has(path, scope, w)
}

// Unwatch removes the watches of w with the given scope on path, and reports whether there were
// any.
func (t *Tier) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return t.tree.Hub().Remove(path, scope, w)
}

// WatchesOf returns the number of watches that w has on this member.
func (t *Tier) WatchesOf(w tiers.Watcher) int { return t.tree.Hub().Of(w) }

// EachDataWatch calls f for each watch on this member that fires on data changes. f runs under a
// lock, so it must return quickly and must not add or remove watches.
func (t *Tier) EachDataWatch(f func(w tiers.Watcher, path string)) { t.tree.Hub().EachData(f) }

// EachWatch is like EachDataWatch but also includes child watches.
func (t *Tier) EachWatch(f func(w tiers.Watcher, path string)) { t.tree.Hub().Each(f) }
