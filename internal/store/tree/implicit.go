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

// EmptyImplicitAbove returns the implicit parents that the given deletions have left without
// children.
func (t *Tree) EmptyImplicitAbove(deleted []Reaping) (due []Candidate) {
	seen := make(map[string]bool)
	for _, r := range deleted {
		path := tiers.ParentPath(r.Path)
		if seen[path] {
			continue
		}
		seen[path] = true
		t.mu.RLock()
		if z := t.znode(path); z != nil && z.implicit && z.due(byMtime(0)) {
			due = append(due, t.candidate(path, z))
		}
		t.mu.RUnlock()
	}
	return due
}
