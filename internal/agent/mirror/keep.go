package mirror

import (
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// rejectionPeriod is how long to wait before trying again to cache a subtree that was too large.
const rejectionPeriod = 10 * time.Minute

// Keep returns a pinned subtree that contains path, which is never evicted. It does not pin a
// larger subtree that is cached on demand, but caches path separately. After Close, Keep returns
// nil.
func (m *Mirror) Keep(path string) *Copy {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c, ok := m.copies.Nearest(path); ok && (c.path == path || c.pinned.Load()) {
		c.pinned.Store(true)
		return c
	}
	if m.ctx.Err() != nil {
		return nil
	}
	c := newCopy(m, path)
	c.pinned.Store(true) // before it starts loading, which is otherwise subject to Options.Room
	return m.start(c)
}

// use returns the cached subtree that contains path, and starts caching path if there is none.
// Unlike with Keep, the subtree is evicted when it becomes idle. use returns nil if the cache is
// full or closed, if path contains another route or is longer than 4 KiB, or if it was recently
// found to be too large.
func (m *Mirror) use(path string) *Copy {
	m.mu.RLock()
	c, ok := m.copies.Nearest(path)
	m.mu.RUnlock()
	if ok {
		c.used.Store(true)
		return c
	}
	return m.useIf(path, func(*Copy) bool { return true })
}

// split is like use, but does not rely on a larger subtree that is still loading: it then starts a
// separate cache for path.
func (m *Mirror) split(path string) *Copy {
	return m.useIf(path, func(c *Copy) bool { return c.path == path || c.isReady() })
}

// useSeparately is like use, but does not rely on any larger subtree.
func (m *Mirror) useSeparately(path string) *Copy {
	return m.useIf(path, func(c *Copy) bool { return c.path == path })
}

// useIf starts caching path, unless the subtree that contains it is suitable or the cache is full.
// It returns the innermost subtree that then contains path, or nil.
func (m *Mirror) useIf(path string, suitable func(*Copy) bool) *Copy {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, ok := m.copies.Nearest(path)
	if (!ok || !suitable(c)) && m.hasRoom(path) {
		c = m.start(newCopy(m, path))
	}
	return c
}

// hasRoom reports whether the cache limits allow path to be cached. The caller must hold m.mu.
func (m *Mirror) hasRoom(path string) bool {
	if m.ctx.Err() != nil || len(m.all) >= maxCopies || time.Now().Before(m.refused[path]) ||
		m.up.containsRoute(path) || len(path) > maxRootBytes {
		return false
	}
	delete(m.refused, path)
	return m.onDemandBytes() < m.cfg.Room
}

// onDemandBytes returns the size of the subtrees that count toward Options.Room. The caller must hold
// m.mu.
func (m *Mirror) onDemandBytes() (taken int64) {
	for _, c := range m.all {
		if !c.pinned.Load() {
			taken += c.size() + nodeSize + int64(len(c.path))
		}
	}
	return taken
}

// yieldsToRoute reports whether c, whose feed has ended, must be evicted because another route
// begins below it. delivered is set if that feed has updated c.
//
// A route of the same tree leaves the contents valid, and the feed may have ended because an outage
// has begun. They are then kept until a member refuses the next feed, and can supply the parts.
func (c *Copy) yieldsToRoute(delivered bool) bool {
	switch {
	case !c.m.up.containsRoute(c.path):
		return false
	case !c.isReady():
		return c.feedless.Load()
	case c.m.up.spansTrees(c.path):
		return true
	}
	outage := c.m.up.offline(c.replicated) || c.replicated && c.m.up.noQuorumReachable()
	return !delivered && !outage
}

// warnContainsRoute logs that containsRoute prevents path from being cached.
func (m *Mirror) warnContainsRoute(path string) {
	m.log.Warn("cannot cache a subtree that contains another route; caching its parts on demand",
		"path", path)
}

// start registers c and launches the goroutine that keeps it up to date. The caller must hold m.mu.
func (m *Mirror) start(c *Copy) *Copy {
	path := c.path
	c.used.Store(!c.pinned.Load())
	m.nested = m.nested || m.overlaps(path)
	m.copies.Set(path, c)
	m.all[path] = c
	m.work.Go(c.run)
	return c
}

// drop removes a cached subtree and stops its feed. The caller must hold m.mu.
func (m *Mirror) drop(c *Copy) {
	if m.all[c.path] == c {
		m.copies.Remove(c.path)
		delete(m.all, c.path)
	}
	c.stop()
}

// refuse evicts a subtree that is too large, and does not cache its path again for rejectionPeriod.
func (m *Mirror) refuse(c *Copy) {
	m.mu.Lock()
	m.refused[c.path] = time.Now().Add(rejectionPeriod)
	m.mu.Unlock()
	m.evict(c)
}

// evict removes a subtree that cannot be cached, and hands over its watches.
func (m *Mirror) evict(c *Copy) {
	m.mu.Lock()
	m.drop(c)
	m.mu.Unlock()
	m.evicted(c)
}

// evictIdleLoop periodically evicts the subtrees that have no recent reads, watches or downstream
// feeds.
func (m *Mirror) evictIdleLoop() {
	every := time.NewTicker(idleTime)
	defer every.Stop()
	for {
		select {
		case <-every.C:
		case <-m.ctx.Done():
			return
		}
		m.mu.Lock()
		for _, path := range m.up.OrderedPaths() {
			if c, ok := m.copies.Nearest(readPath(path)); ok {
				c.used.Store(true)
			}
		}
		for _, c := range m.all {
			if c.used.Swap(false) || c.pinned.Load() || c.readers.Load() > 0 || m.hub.Below(c.path) {
				continue
			}
			if age, known := c.Fresh(); known && age > idleTime {
				continue // the source seems unreachable, so the data could not be reloaded
			}
			if m.nested && m.isInside(c) {
				continue // it delivers events to watchers of the enclosing subtree
			}
			m.drop(c)
		}
		now := time.Now()
		maps.DeleteFunc(m.refused, func(_ string, until time.Time) bool { return now.After(until) })
		m.mu.Unlock()
	}
}

// find returns the innermost cached subtree that contains path, or nil if there is none.
func (m *Mirror) find(path string) *Copy {
	m.mu.RLock()
	defer m.mu.RUnlock()
	c, _ := m.copies.Nearest(readPath(path))
	return c
}

// readPath normalizes the path of a read: an empty path means the root.
func readPath(path string) string {
	if path == "" {
		return "/"
	}
	return path
}

// allCopies returns all cached subtrees, in unspecified order.
func (m *Mirror) allCopies() []*Copy {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return slices.Collect(maps.Values(m.all))
}

// AddWatch sets a watch in the cache. It returns false if path is not cached, or if ACLs hide part
// of its subtree from this process, because the watcher may be entitled to events for the hidden
// znodes.
func (m *Mirror) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	c, ok := m.copies.Nearest(readPath(path))
	if !ok {
		return false
	}
	c.used.Store(true)
	return c.addWatch(readPath(path), scope, w)
}
