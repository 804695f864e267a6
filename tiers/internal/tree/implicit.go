package tree

import "github.com/strata-coord/strata/tiers"

// This file implements implicit parents; see tiers.Implicit. They exist only from Level3.

// createsImplicit reports whether the create op makes an implicit parent.
func (c *content) createsImplicit(op *tiers.Op) bool {
	return op.Version == tiers.Implicit && op.Mode == tiers.Persistent && c.level >= Level3 &&
		!tiers.AtOrBelow(op.Path, "/zookeeper")
}

// implicit reports whether p is an implicit parent. It is false if p is nil.
func (p packed) implicit() bool { return p != nil && p[0]&flagImplicit != 0 }

// indexImplicit updates the index of implicit parents after the znode at path has changed. A nil
// state means that the znode does not exist.
func (c *content) indexImplicit(path string, old, now packed) {
	switch was, is := old.implicit(), now.implicit(); {
	case is && !was:
		c.implicit.add(path)
	case was && !is:
		c.implicit.remove(path)
	}
}

// dropImplicit turns all implicit parents into ordinary znodes.
func (c *content) dropImplicit() {
	for len(c.implicit.paths) > 0 {
		path := c.implicit.paths[0]
		z := c.znode(path)
		z.implicit = false
		c.set(path, z)
	}
}

// EmptyImplicit returns some of the implicit parents that have no children. It is a paginated scan
// like [Tree.Due].
func (t *Tree) EmptyImplicit(from int) (due []Reaping, next int) {
	return t.scanDue(&t.implicit, byMtime(0), from)
}

// EmptyImplicitAbove returns the implicit parents that the given deletions have left without
// children.
func (t *Tree) EmptyImplicitAbove(deleted []Reaping) (due []Reaping) {
	seen := make(map[string]bool)
	for _, r := range deleted {
		path := tiers.ParentPath(r.Path)
		if seen[path] {
			continue
		}
		seen[path] = true
		t.mu.RLock()
		if z := t.znode(path); z != nil && z.implicit && z.due(byMtime(0)) {
			due = append(due, Reaping{path, z.czxid})
		}
		t.mu.RUnlock()
	}
	return due
}
