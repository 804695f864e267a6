package tree

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// This file adjusts Strata's own znodes when a backup replaces the tree.

const (
	// stagedValuesRoot has one child per unfinished staged release; see coord/internal/stage.
	stagedValuesRoot = tiers.OwnPath + "/staged"
	// chunkFence is the child of a chunk store whose version guards garbage collection; see
	// coord/data/large.
	chunkFence = "turn"
)

// discardStagedValues deletes the values of all staged releases, which makes the leader end those
// releases. A saved state cannot show whether a release was withdrawn later, so none may resume.
func (c *content) discardStagedValues() {
	paths := c.subtreePaths(stagedValuesRoot)
	if len(paths) < 2 {
		return
	}
	for _, path := range slices.Backward(paths[1:]) {
		c.set(path, nil)
	}
	root := c.znode(stagedValuesRoot)
	root.pzxid = c.zxid
	c.set(stagedValuesRoot, root)
}

// inheritChunks adds the large-value chunks of old to c, because the histories that c inherits
// reference them. Chunks are immutable, so the union is consistent. The garbage collector later
// deletes the unreferenced ones.
func (c *content) inheritChunks(old *content) {
	paths := old.subtreePaths(tiers.PiecesPath)
	if len(paths) == 0 {
		return
	}
	for _, path := range slices.Insert(paths, 0, tiers.OwnPath) {
		from, to := old.znode(path), c.znode(path)
		switch {
		case from.kind == ephemeral: // Its session ends with the restore.
		case to == nil:
			p, _ := old.znodes.get(path)
			c.put(path, p)
		case to.creates < from.creates: // The counter must cover the inherited children.
			to.creates = from.creates
			c.set(path, to)
		}
	}
	// The backup may reference chunks that the collector has already decided to delete. Marking
	// each fence as modified raises its version (see state.supersede), which fails those deletions.
	for store := range c.lists[tiers.PiecesPath].all() {
		path := tiers.PiecesPath + "/" + store + "/" + chunkFence
		if fence := c.znode(path); fence != nil {
			fence.mzxid = c.zxid
			c.set(path, fence)
		}
	}
}

// subtreePaths returns root and its descendants, parents first, or nil if root does not exist.
func (c *content) subtreePaths(root string) []string {
	if !c.exists(root) {
		return nil
	}
	paths := []string{root}
	for i := 0; i < len(paths); i++ {
		for name := range c.lists[paths[i]].all() {
			paths = append(paths, paths[i]+"/"+name)
		}
	}
	return paths
}
