package filesync

import (
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// dependency is a part of the tree that a file is rendered from.
type dependency struct {
	path  string
	scope tiers.Scope
}

// watchSet wakes a Syncer when a dependency changes.
type watchSet struct {
	tier   tiers.Tier
	wake   notify.Signal
	active map[dependency]struct{}
}

func newWatchSet(t tiers.Tier) *watchSet {
	return &watchSet{tier: t, wake: notify.NewSignal(), active: make(map[dependency]struct{})}
}

// update sets the watched dependencies. It reports whether any are new, in which case they may
// have changed unnoticed since they were read.
func (w *watchSet) update(used map[dependency]struct{}) (added bool, err error) {
	for s := range w.active {
		if _, ok := used[s]; !ok {
			w.tier.Unwatch(w.wake, s.path, s.scope)
			delete(w.active, s)
		}
	}
	for s := range used {
		if _, ok := w.active[s]; ok {
			continue
		}
		if err := w.tier.AddWatch(s.path, s.scope, w.wake); err != nil {
			return false, err
		}
		w.active[s], added = struct{}{}, true
	}
	return added, nil
}

func (w *watchSet) close() { w.tier.Unwatch(w.wake, "", tiers.ScopeAny) }
