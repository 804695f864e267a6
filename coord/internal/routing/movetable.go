package routing

import (
	"fmt"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// prepareMove adjusts the strong and eventual tiers to the current phase of a move between them,
// before the routes of s take effect. It blocks writes during the copy, and ensures that only the
// tier that serves a path fires watch events for it.
func (r *Table) prepareMove(was, s *Settings) {
	if s.Move == nil {
		if was.Move != nil {
			r.strong.Mute(nil)
			r.importer.Mute(nil)
		}
		return
	}
	if len(s.Closed) > 0 {
		paused := s.Move.pauses()
		r.Router.GuardWrites(func(path string) error {
			if paused(path) {
				return errRouteChanging
			}
			return nil
		})
	}
	if s.switched() {
		r.importer.HideEnded() // the strong tree has already deleted these znodes
	}
	routes := slices.Clone(s.Routes)
	r.strong.Mute(func(path string) bool {
		return treeAt(routes, path) != TierStrong && !tiers.AtOrBelow(path, "/zookeeper")
	})
	r.importer.Mute(func(path string) bool { return treeAt(routes, path) != TierEventual })
}

// transferWatches moves the watches on moved paths from the source to the destination. It is
// called when the new routes take effect, with first set, and again later for the watches set by
// reads that were then in flight.
func (r *Table) transferWatches(m *Move, first bool) {
	r.transferring.Lock()
	defer r.transferring.Unlock()
	prefixes := m.prefixes()
	from, to := m.trees()
	source, destination := r.treeOf(Route{Tier: from}), r.treeOf(Route{Tier: to})
	var watches []movedWatch
	source.Tier.EachWatch(func(w tiers.Watcher, path string) {
		watches = append(watches, movedWatch{watcher: w, path: path})
	})
	for _, x := range watches {
		w, path, moved := x.watcher, x.path, m.has(x.path)
		if !moved && !slices.ContainsFunc(prefixes,
			func(p string) bool { return tiers.AtOrBelow(p, path) }) {
			continue
		}
		_, err := source.Read(aclQuery(path))
		existed := err == nil
		for scope := tiers.ScopeData; scope < tiers.ScopeAny; scope++ {
			switch {
			case scope != tiers.ScopeRecursive || moved && !hasRouteBelow(m.To, from, path):
				if moved && source.Tier.Unwatch(w, path, scope) {
					r.adoptWatch(to, w, path, scope, existed)
				}
			// The remaining cases are recursive watches on a subtree that is partly in the strong
			// tier and partly in the eventual tier.
			case !source.Tier.HasWatch(w, path, scope):
			case !first && destination.Tier.HasWatch(w, path, scope):
			case treeAt(m.To, path) == to:
				r.adoptWatch(to, w, path, scope, existed || !moved)
			default:
				_ = destination.Tier.AddWatch(path, scope, w) // only a quarantined member fails
				r.adoptWatch(from, w, path, scope, existed)   // notifies the watcher
			}
		}
	}
}

var errWatchMoved = fmt.Errorf("%w: znodes under a persistent watch have moved to another tier: set the watches again and reread",
	tiers.ErrUnavailable)

// adoptWatch sets a watch in the named tree, and notifies it of the znode's state there.
//
// The persistent watch of a SessionWatcher must report every change, but members that switched
// earlier may already have changed the znodes. Such a watcher therefore loses its watches.
func (r *Table) adoptWatch(
	tree string, w tiers.Watcher, path string, scope tiers.Scope, existed bool,
) {
	session, isSession := w.(tiers.SessionWatcher)
	switch {
	case isSession && (scope == tiers.ScopePersistent || scope == tiers.ScopeRecursive):
		r.Router.Unwatch(w, "", tiers.ScopeAny)
		session.WatchesLost(errWatchMoved)
	case tree == TierStrong:
		r.strong.AdoptWatch(w, path, scope, existed)
	default:
		r.importer.AdoptWatch(w, path, scope, existed)
	}
}

// eventualMounts returns the paths that always exist in the eventual tier. The source of a move
// keeps them until it is purged, because reads may still be in flight.
func (s *Settings) eventualMounts() []string {
	if s.Move != nil && s.Move.Back {
		return EventualMounts(slices.Concat(s.Routes, s.Move.From))
	}
	return EventualMounts(s.Routes)
}
