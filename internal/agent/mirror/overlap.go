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

// servingCopy returns the cached subtree that serves reads for paths in c. While c is loading, that
// is the larger subtree that contains it, unless reads of c are waiting for a change that the
// larger one may lack. The caller must hold m.mu.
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

// ownSteps returns the znode changes for which c must deliver watch events, leaving out those that
// a nested cached subtree reports. On the first load of c, it also returns the enclosing subtree
// that has delivered those events until now, if any. The caller must hold Mirror.firing.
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

// since computes the znode changes that watchers must be notified of when c finishes its first
// load. Until then, watchers of paths in c got their events from before, a larger cached subtree
// that contains c. The result is therefore the difference between two versions of c's subtree: the
// one in before, and the one that c will hold once the changes in own are applied. The caller must
// hold Mirror.firing.
func (c *Copy) since(before *Copy, own []step) (steps []step) {
	after := maps.Clone(c.nodes)
	for i := range own {
		delete(after, own[i].path())
		if own[i].now != nil {
			after[own[i].path()] = own[i].now
		}
	}
	before.mu.RLock()
	defer before.mu.RUnlock()
	for path, old := range before.nodes {
		now := after[path]
		if tiers.AtOrBelow(path, c.path) && (now == nil || !now.equal(old)) {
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
