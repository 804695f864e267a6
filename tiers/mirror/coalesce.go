package mirror

import "github.com/strata-coord/strata/tiers"

const (
	// maxCopies bounds the copies that are started on demand. It is well below the 4,096 feeds that
	// a member grants a connection, so that every copy gets its feed back after a failover.
	maxCopies = 3072
	// coalesceAt is the number of copies below one route from which further names share a single
	// copy, and feed, of the whole route.
	coalesceAt = 64
	// coalescedShare limits such a copy to this fraction (1/n) of Config.Room when it is loaded.
	coalescedShare = 4
	// maxPrefetched is the number of copies from which pipelined reads start no more of them.
	maxPrefetched = 256
)

// coalesce starts a copy of path's whole route if many names below it are cached. The copy is
// rejected when it loads if the route is too large.
func (t *Tier) coalesce(path string) {
	if t.offline() || t.mirror.Find(path) != nil || len(t.tops(path)) == 0 {
		return
	}
	for _, route := range t.up.Prefixes() {
		if tiers.AtOrBelow(path, route) {
			if !t.spansRoutes(route) && !tiers.AtOrBelow(tiers.PiecesPath, route) {
				t.mirror.coalesce(route, path)
			}
			return
		}
	}
}

func (m *Mirror) coalesce(route, path string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := 0
	for at := range m.all {
		if tiers.AtOrBelow(at, route) {
			n++
		}
	}
	if _, cached := m.copies.Nearest(path); !cached && n >= coalesceAt && m.hasRoom(route) {
		c := newCopy(m, route)
		c.coalesced = true
		m.start(c)
	}
}

// prefetch caches a path that a pipelined read watches, so that it stays readable offline. A burst
// of such reads on a route that cannot be coalesced must not start thousands of feeds.
func (t *Tier) prefetch(path string) {
	t.mirror.mu.RLock()
	n := len(t.mirror.all)
	t.mirror.mu.RUnlock()
	if n < maxPrefetched {
		t.use(path)
	}
}

// mayHide reports whether c lacks path and cannot determine if it is missing or unreadable.
func (c *Copy) mayHide(path string) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.nodes[path] == nil && !c.lacks(path)
}

// noteWanted records that path needs a copy of its own if c is coalesced and gets rejected.
func (c *Copy) noteWanted(path string) {
	if !c.coalesced || c.isReady() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.wanted) < maxCopies {
		c.wanted = append(c.wanted, path)
	}
}

// handleEviction takes over the watches and the wanted paths of a copy that was dropped.
func (t *Tier) handleEviction(c *Copy) {
	if c.isReady() {
		t.moveWatches(c)
	}
	c.mu.RLock()
	wanted := c.wanted
	c.mu.RUnlock()
	for _, path := range wanted {
		t.use(path)
	}
}

// spansRoutes reports whether another route begins below path. Members do not feed such a subtree.
func (t *Tier) spansRoutes(path string) bool {
	for _, prefix := range t.up.Prefixes() {
		if prefix != path && tiers.AtOrBelow(prefix, path) {
			return true
		}
	}
	return false
}
