package mirror

import (
	"maps"

	"github.com/strata-coord/strata/tiers"
)

// Cached subtrees can overlap: one may be started above another, or inside one that is still
// loading. Each change is reported to watchers only once, by the innermost loaded subtree that
// contains its path.

// overlaps reports whether path is inside a cached subtree or has one below it. The caller must
// hold m.mu.
func (m *Mirror) overlaps(path string) bool {
	for at := range m.all {
		if tiers.AtOrBelow(at, path) || tiers.AtOrBelow(path, at) {
			return true
		}
	}
	return false
}

// isInside reports whether c is nested in another cached subtree. The caller must hold m.mu.
func (m *Mirror) isInside(c *Copy) bool {
	up := m.copies.Above(c.path)
	x, _ := up.Next()
	return x != c
}

// enclosing returns the innermost loaded subtree that contains c, or nil if there is none. The
// caller must hold m.mu.
func (m *Mirror) enclosing(c *Copy) (x *Copy) {
	up := m.copies.Above(c.path)
	for next, more := up.Next(); more; next, more = up.Next() {
		if next != c && next.isReady() {
			x = next
		}
	}
	return x
}

// servingCopy returns the subtree that serves reads for paths in c. While c is loading, that is the
// enclosing subtree, unless c has barriers for changes that the enclosing one may lack. The caller
// must hold m.mu.
func (m *Mirror) servingCopy(c *Copy) *Copy {
	if !m.nested || c.isReady() {
		return c
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	if x := m.enclosing(c); x != nil && len(c.barriers) == 0 {
		return x
	}
	return c
}

// ownSteps returns the steps whose events c must deliver, leaving out those that belong to nested
// subtrees. If this is the first load of c, before is the enclosing subtree that has delivered
// those events until now, or nil. The caller must hold Mirror.firing.
func (c *Copy) ownSteps(steps []step) (own []step, before *Copy) {
	m := c.m
	m.mu.RLock()
	defer m.mu.RUnlock()
	if !m.nested {
		return steps, nil
	}
	nearest := func(path string) (x *Copy) {
		up := m.copies.Above(path)
		for next, more := up.Next(); more; next, more = up.Next() {
			if next == c || next.isReady() {
				x = next
			}
		}
		return x
	}
	if !c.isReady() {
		before = m.enclosing(c)
	}
	for i := range steps {
		if nearest(steps[i].path()) == c {
			own = append(own, steps[i])
		}
	}
	return own, before
}

// since returns the differences between what the enclosing subtree, before, holds for the paths of
// c and what c will hold after applying own. The caller must hold Mirror.firing.
func (c *Copy) since(before *Copy, own []step) (steps []step) {
	after := maps.Clone(c.nodes)
	for i := range own {
		if delete(after, own[i].path()); own[i].now != nil {
			after[own[i].path()] = own[i].now
		}
	}
	before.mu.RLock()
	defer before.mu.RUnlock()
	for path, old := range before.nodes {
		now := after[path]
		if tiers.AtOrBelow(path, c.path) && (now == nil || now.sum != old.sum) {
			steps = append(steps, step{old, now})
		}
	}
	for path, now := range after {
		if before.nodes[path] == nil {
			steps = append(steps, step{nil, now})
		}
	}
	return steps
}
