package watch

import "github.com/strata-coord/strata/tiers"

// A change log has one floor for its whole route, so a burst of writes to other paths could
// compact away the cursor of a reader that is only waiting. Such a reader has a recursive watch on
// its path. For as long as that path is watched, the hub therefore keeps a separate floor for it,
// which rises only when the log evicts a change at or below the path.

// LogID identifies a change log without retaining its memory. A log gets a new one when it is
// restarted or loaded from a snapshot.
type LogID *byte

// pathFloor is the zxid after which one change log has every change at or below a watched path.
type pathFloor struct {
	log  LogID
	zxid tiers.Zxid
}

// Floor returns the zxid after which log has every change at or below path. logFloor is that zxid
// for the whole log, and bounds the result. The caller must exclude calls of RaiseFloors.
func (h *Hub) Floor(path string, log LogID, logFloor tiers.Zxid) tiers.Zxid {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.byPath[path]
	if p == nil || p.recursive == 0 {
		return logFloor
	}
	if f := h.floors[p]; f.log == log {
		return f.zxid
	}
	h.floors[p] = pathFloor{log, logFloor}
	return logFloor
}

// RaiseFloors records that log has evicted the change that commit z has made to path.
func (h *Hub) RaiseFloors(path string, log LogID, z tiers.Zxid) {
	if !h.filter.mayMatch(path) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	raise := func(p *watchedPath) {
		if h.floors[p].log == log {
			h.floors[p] = pathFloor{log, z}
		}
	}
	raise(h.byPath[path])
	up := h.roots.Above(path)
	for p, ok := up.Next(); ok; p, ok = up.Next() {
		raise(p)
	}
}
