package catalog

import (
	"maps"
	"slices"
)

// Unreadable returns the sorted paths that the Catalog needs but that are not world-readable:
// Config.Dir, and services that have been requested. It returns at most Config.Most paths.
func (c *Catalog) Unreadable() []string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Sorted(maps.Keys(c.unreadable))
}

// recordAccess updates the result of Unreadable, and reports a new path to Config.OnUnreadable.
func (c *Catalog) recordAccess(path string, denied bool) {
	c.mu.Lock()
	added := denied && !c.unreadable[path] && len(c.unreadable) < c.cfg.Most
	if added {
		c.unreadable[path] = true
	} else if !denied {
		delete(c.unreadable, path)
	}
	c.mu.Unlock()
	if added && c.cfg.OnUnreadable != nil {
		c.cfg.OnUnreadable(path)
	}
}
