package eventual

import "github.com/strata-coord/strata/tiers"

// EachDataWatch calls f for every data watch on this member. It may hold a lock, so f must not call
// the tier.
func (t *Tier) EachDataWatch(f func(w tiers.Watcher, path string)) { t.view.hub.EachData(f) }

// EachWatch calls f for every watch on this member. It may hold a lock, so f must not call the
// tier.
func (t *Tier) EachWatch(f func(w tiers.Watcher, path string)) { t.view.hub.Each(f) }

// WatchesOf returns the number of watches that w has.
func (t *Tier) WatchesOf(w tiers.Watcher) int { return t.view.hub.Of(w) }

// Owners returns the sessions, on any member, that own ephemeral znodes in this tier. The order is
// unspecified.
func (t *Tier) Owners() (ids []tiers.SessionID) {
	t.view.mu.RLock()
	defer t.view.mu.RUnlock()
	for id := range t.view.owned.sessions() {
		ids = append(ids, tiers.SessionID(id))
	}
	return ids
}
