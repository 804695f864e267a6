package mirror

import (
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxCopies is the maximum number of subtrees that are cached on demand. It is well below the
	// 4,096 feeds that a member allows per connection, so that every cached subtree can reopen its
	// feed after a failover.
	maxCopies = 3072
	// maxRootBytes is the length of the longest path at which a subtree is cached on demand. The
	// agent and its member keep that path even if it does not exist. Paths within a cached subtree
	// can have any length.
	maxRootBytes = 4 << 10
	// coalesceAt is the number of cached subtrees below one route at which the whole route is
	// cached instead, so that further paths share a single feed.
	coalesceAt = 64
	// coalescedShare limits the memory for caching a whole route in place of many small subtrees.
	// At its first load, the route may take at most Options.Room / coalescedShare bytes.
	coalescedShare = 4
	// maxPrefetched is the number of cached subtrees above which asynchronous reads (Follow) no
	// longer cause further subtrees to be cached.
	maxPrefetched = 256
)

// coalesce starts caching the whole route of path if many subtrees below that route are already
// cached. If the route turns out to be too large, the new cache is dropped while it loads.
func (t *Tier) coalesce(path string) {
	if !t.up.online() || t.mirror.find(path) != nil || len(t.candidateRoots(path)) == 0 {
		return
	}
	for _, route := range t.up.Prefixes() {
		if tiers.AtOrBelow(path, route) {
			if !t.up.spansRoutes(route) && !tiers.AtOrBelow(tiers.PiecesPath, route) {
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

// prefetch counts a pipelined read as a cache miss, so that its paths stay readable offline. It
// stops at maxPrefetched subtrees, so that a burst of such reads does not start thousands of change
// feeds.
func (t *Tier) prefetch(q *tiers.Query) {
	t.mirror.mu.RLock()
	n := len(t.mirror.all)
	t.mirror.mu.RUnlock()
	if n < maxPrefetched {
		t.recordMisses(q)
	}
}

// mayHide reports whether path is absent from the cache and the cache cannot determine whether the
// znode does not exist or is hidden by an ACL.
func (c *Copy) mayHide(path string) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.nodes[path] == nil && !c.provesMissing(path)
}

// noteWanted records that path was requested while c, a cache of a whole route, was loading. If the
// route turns out to be too large, path is then cached by itself.
func (t *Tier) noteWanted(c *Copy, path string) {
	if !c.coalesced || c.isReady() {
		return
	}
	c.mu.Lock()
	if len(c.wanted) < maxCopies && len(path) <= maxRootBytes {
		c.wanted = append(c.wanted, path)
	}
	c.mu.Unlock()
	if c.ctx.Err() != nil { // c was dropped, and handleEviction may have run already
		t.use(path)
	}
}

// handleEviction moves the watches of an evicted subtree to the member, and separately caches the
// paths that were requested while it was loading.
func (t *Tier) handleEviction(c *Copy) {
	if c.isReady() {
		t.moveWatches(c)
	}
	if c.pinned.Load() {
		t.unpinned.Set()
	}
	c.mu.RLock()
	wanted := c.wanted
	c.mu.RUnlock()
	for _, path := range wanted {
		t.use(path)
	}
}
