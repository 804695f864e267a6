package tree

import (
	"maps"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// Ending a session deletes its ephemeral znodes in the same commit, as ZooKeeper clients expect,
// but that blocks all other writes. Above FirstLevel, a session with very many ephemeral znodes
// therefore ends without deleting them. It can create no more, and the leader deletes these
// leftovers in batches with Reap. Until then they remain readable, but a create at the same path
// replaces them.

// maxEphemeralsPerEnd is the largest number of ephemeral znodes that are deleted in the commit that
// ends their session.
const maxEphemeralsPerEnd = 2048

// Ending returns the sorted IDs of sessions that have ended but whose ephemeral znodes are not all
// deleted yet, because there were too many for one commit.
func (t *Tree) Ending() []tiers.SessionID {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if len(t.sessions.leftovers) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(t.sessions.leftovers))
}

// ownedScan is the number of paths that Owned collects before it releases the lock to let writes
// proceed.
const ownedScan = 1024

// Owned returns the paths of a session's ephemeral znodes in no particular order. For an ended
// session, it returns those that still await deletion. Znodes that are created or deleted during
// the call may or may not be included.
func (t *Tree) Owned(id tiers.SessionID) (paths []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for path := range t.sessions.owned(id) { // Go allows a map to change during iteration
		if paths = append(paths, path); len(paths)%ownedScan == 0 {
			t.mu.RUnlock()
			t.mu.RLock()
		}
	}
	return paths
}

// endSession permanently ends a live session in the commit with zxid z, and deletes its ephemeral
// znodes in path order. If there are more than maxEphemeralsPerEnd, it leaves them for the leader
// to delete later, unless the caller asks to delete all or the cluster is at FirstLevel.
func (c *changes) endSession(id tiers.SessionID, z tiers.Zxid, all bool) {
	s := c.sessions.get(id)
	if s == nil {
		return
	}
	c.editSession(id, nil) // first, so that the deletions do not modify s.owned
	c.sessions.ended.add(id)
	c.callbacks.ended = append(c.callbacks.ended, id)
	eventCount := len(c.events)
	switch {
	case c.bugs.keepEphemerals():
	case len(s.owned) <= maxEphemeralsPerEnd:
		c.deleteEphemerals(slices.Sorted(maps.Keys(s.owned)), z)
	case all || c.level == FirstLevel:
		// Delete this many ephemeral znodes unsorted, because sorting their paths would take a
		// third of the total time.
		c.deleteEphemerals(slices.Collect(maps.Keys(s.owned)), z)
	default:
		c.sessions.leftovers[id] = s.owned
	}
	if c.bugs.dropSessionEvents() {
		c.events = c.events[:eventCount]
	}
}

// leftover reports whether path is an ephemeral znode whose session has already ended.
func (c *content) leftover(path string) bool {
	if len(c.sessions.leftovers) == 0 {
		return false
	}
	z := c.znode(path)
	return z != nil && z.kind == ephemeral && c.sessions.leftovers[z.owner] != nil
}
