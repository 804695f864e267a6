package watch

import "github.com/strata-coord/strata/tiers"

// EachData calls f with every watch that sees changes of a znode's data, once for each watcher and
// path, in no order. ZooKeeper's words wchs, wchc and wchp list these. f runs under the hub's lock:
// it must be quick, and must not call the hub.
func (h *Hub) EachData(f func(w tiers.Watcher, path string)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for path, p := range h.byPath {
		for _, x := range p.watches {
			if x.has&(data|persistent|recursive) != 0 {
				f(x.owner.watcher, path)
			}
		}
	}
}

// Each is like EachData, for all watches.
func (h *Hub) Each(f func(w tiers.Watcher, path string)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for path, p := range h.byPath {
		for _, x := range p.watches {
			f(x.owner.watcher, path)
		}
	}
}
