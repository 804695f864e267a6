package tree

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// This file adjusts Strata's own znodes when a backup replaces the tree.

const (
	// stagedValuesRoot has one child per configuration rollout in progress, which holds the
	// rollout's new values; see internal/recipe/stage.
	stagedValuesRoot = tiers.OwnPath + "/staged"
	// chunkFence is the name of a guard znode stored next to the chunks of a large value. The
	// garbage collector deletes chunks only if the guard's version is unchanged; see
	// internal/recipe/large.
	chunkFence = "turn"
)

// discardStagedValues deletes the new values of all configuration rollouts that were in progress in
// a backup, which makes the leader end those rollouts. None may resume, because it may have been
// rolled back after the backup.
//
// It deletes their histories too, because a snapshot is corrupt if a history does not match its
// znode. That needs no feature level: no entry's result and no checksum depends on histories.
func (c *content) discardStagedValues() {
	paths := c.subtreePaths(stagedValuesRoot)
	if len(paths) < 2 {
		return
	}
	for _, path := range slices.Backward(paths[1:]) {
		c.set(path, nil)
		c.pasts.remove(path)
	}
	root := c.znode(stagedValuesRoot)
	root.pzxid = c.zxid
	c.set(stagedValuesRoot, root)
}

// inheritChunks copies the chunks of large values from the running tree to the restored state c,
// because the version histories that survive the restore refer to them. Chunks are immutable, so
// the two sets cannot conflict. The garbage collector later deletes the unreferenced ones.
func (c *content) inheritChunks(old *content) {
	paths := old.subtreePaths(tiers.PiecesPath)
	if len(paths) == 0 {
		return
	}
	for _, path := range slices.Insert(paths, 0, tiers.OwnPath) {
		from, to := old.znode(path), c.znode(path)
		switch {
		case from.kind == ephemeral: // Skip it, because the restore ends its session.
		case to == nil:
			p, _ := old.znodes.get(path)
			c.put(path, p)
		// The znode exists in both the backup and the running tree. Keep the higher counter for
		// sequential children, so that no child name is reused.
		case to.creates < from.creates:
			to.creates = from.creates
			c.set(path, to)
		}
	}
	// The backup may reference chunks of large values that the garbage collector has already
	// decided to delete. Those deletions are conditional on the version of a guard znode
	// (chunkFence), so mark each guard as modified to make them fail; see state.supersede.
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
