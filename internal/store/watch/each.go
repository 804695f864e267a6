package watch

import "github.com/strata-coord/strata/tiers"

// EachData calls f once for each watcher and path with a watch that fires on data changes, in no
// particular order. ZooKeeper's commands wchs, wchc and wchp list these watches. f runs under the
// hub's lock, so it must return quickly and must not call the hub.
func (h *Hub) EachData(f func(w tiers.Watcher, path string)) { h.each(all&^children, f) }

// Each is like EachData but also includes child watches.
func (h *Hub) Each(f func(w tiers.Watcher, path string)) { h.each(all, f) }

// each is like EachData for the watches that have one of the given scopes.
func (h *Hub) each(matching scopes, f func(w tiers.Watcher, path string)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for path, p := range h.byPath {
		for _, x := range p.watches {
			if x.has&matching != 0 {
				f(x.owner.watcher, path)
			}
		}
	}
}
