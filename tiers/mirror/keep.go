package mirror

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// refusal is how long a prefix that was too large is not tried again.
const refusal = 10 * time.Minute

// Keep returns the copy that has path and all below it, and begins one if there is none. It stays
// until Close, which is when Keep begins to return nil.
func (m *Mirror) Keep(path string) *Copy {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, ok := m.copies.Nearest(path)
	if !ok {
		if m.ctx.Err() != nil {
			return nil
		}
		c = m.begin(path)
	}
	c.kept.Store(true)
	return c
}

// Use is Keep for a copy that goes when nobody uses it any more. It returns nil if there is no
// room.
func (m *Mirror) Use(path string) *Copy {
	m.mu.RLock()
	c, ok := m.copies.Nearest(path)
	m.mu.RUnlock()
	if ok {
		c.used.Store(true)
		return c
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if c, ok = m.copies.Nearest(path); !ok && m.hasRoom(path) {
		c = m.begin(path)
	}
	return c
}

// Split is Use, but begins a copy of its own for path if the one that has it has no state yet.
func (m *Mirror) Split(path string) *Copy { return m.split(path, false) }

// split implements Split. With force, it starts the copy even inside one that has a state.
func (m *Mirror) split(path string, force bool) *Copy {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, ok := m.copies.Nearest(path)
	if (!ok || (force || !c.isReady()) && c.path != path) && m.hasRoom(path) {
		c = m.begin(path)
	}
	return c
}

// hasRoom tells whether another copy may begin. Callers hold mu.
func (m *Mirror) hasRoom(path string) bool {
	if m.ctx.Err() != nil || len(m.all) >= maxCopies || time.Now().Before(m.refused[path]) {
		return false
	}
	delete(m.refused, path)
	if m.cfg.Room == 0 {
		return true
	}
	taken := int64(0)
	for _, c := range m.all {
		if !c.kept.Load() {
			taken += c.Size() + nodeSize
		}
	}
	return taken < m.cfg.Room
}

// begin makes a copy, and follows its source. Callers hold mu.
func (m *Mirror) begin(path string) *Copy { return m.start(newCopy(m, path)) }

// start registers c and follows its source. Callers hold mu.
func (m *Mirror) start(c *Copy) *Copy {
	path := c.path
	c.used.Store(true)
	m.nested = m.nested || m.overlaps(path)
	m.copies.Set(path, c)
	m.all[path] = c
	m.work.Go(c.run)
	return c
}

// drop ends a copy. Callers hold mu.
func (m *Mirror) drop(c *Copy) {
	if m.all[c.path] == c {
		m.copies.Remove(c.path)
		delete(m.all, c.path)
	}
	c.stop()
}

// refuse evicts a copy that cannot be maintained, and does not cache its prefix for a while.
func (m *Mirror) refuse(c *Copy) {
	m.mu.Lock()
	m.refused[c.path] = time.Now().Add(refusal)
	m.drop(c)
	m.mu.Unlock()
	if m.evicted != nil {
		m.evicted(c)
	}
}

// tidy drops the copies that nobody uses.
func (m *Mirror) tidy() {
	every := time.NewTicker(m.cfg.Idle)
	defer every.Stop()
	for {
		select {
		case <-every.C:
		case <-m.ctx.Done():
			return
		}
		m.mu.Lock()
		if m.watchedUpstream != nil {
			for _, path := range m.watchedUpstream() {
				if c, ok := m.copies.Nearest(reading(path)); ok {
					c.used.Store(true)
				}
			}
		}
		for _, c := range m.all {
			if c.used.Swap(false) || c.kept.Load() || c.readers.Load() > 0 || m.hub.Below(c.path) {
				continue
			}
			if age, known := c.Fresh(); known && age > m.cfg.Idle {
				continue // nobody could tell it again now
			}
			if m.nested && m.isInside(c) {
				continue // whose watchers it tells, too
			}
			m.drop(c)
		}
		for path, until := range m.refused {
			if time.Now().After(until) {
				delete(m.refused, path)
			}
		}
		m.mu.Unlock()
	}
}

// Find returns the copy that path is in; nil if there is none.
func (m *Mirror) Find(path string) *Copy {
	m.mu.RLock()
	defer m.mu.RUnlock()
	c, _ := m.copies.Nearest(reading(path))
	return c
}

// reading is the path that is meant by a read: the empty one is the root.
func reading(path string) string {
	if path == "" {
		return "/"
	}
	return path
}

// Copies returns all copies, in no order.
func (m *Mirror) Copies() []*Copy {
	m.mu.RLock()
	defer m.mu.RUnlock()
	all := make([]*Copy, 0, len(m.all))
	for _, c := range m.all {
		all = append(all, c)
	}
	return all
}

// AddWatch arms a watch from now on. It returns false if there is no copy of the path that is
// Whole: the watcher may be allowed to hear of what is hidden from this program.
func (m *Mirror) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	c, ok := m.copies.Nearest(reading(path))
	if !ok {
		return false
	}
	c.used.Store(true)
	return c.addWatch(reading(path), scope, w)
}
