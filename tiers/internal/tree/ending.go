package tree

import (
	"maps"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// The end of a session deletes its ephemerals in the same commit, as clients expect, while nobody
// else can write. So above FirstLevel one that has very many leaves them behind: from its end on
// nobody can create in its name, and the leader has them deleted by Reap, some with each entry.
// Until then they can be read, and don't stand in the way of a create.

// endAtOnce is how many ephemerals one entry deletes at most.
const maxEphemeralsPerEnd = 2048

// Ending are the sessions that have ended and left ephemerals behind, in order.
func (t *Tree) Ending() []tiers.SessionID {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if len(t.sessions.leftovers) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(t.sessions.leftovers))
}

// ownedScan is how many paths Owned takes while writes wait.
const ownedScan = 1024

// Owned are the paths of a session's ephemerals, also of what it has left behind, in no order. What
// comes or goes meanwhile may be among them or not.
func (t *Tree) Owned(id tiers.SessionID) (paths []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for path := range t.sessions.owned(id) { // a map may change between two steps
		if paths = append(paths, path); len(paths)%ownedScan == 0 {
			t.mu.RUnlock()
			t.mu.RLock()
		}
	}
	return paths
}

// endSession ends a session for ever in commit z, and deletes its ephemerals in the order of their
// paths; see endAtOnce for very many, unless all must go. Nothing happens to one that is not live,
// and nothing is remembered of it.
func (c *changes) endSession(id tiers.SessionID, z tiers.Zxid, all bool) {
	s := c.sessions.get(id)
	if s == nil {
		return
	}
	c.editSession(id, nil) // first: nobody needs the owner's list any more
	c.sessions.ended.add(id)
	c.callbacks.ended = append(c.callbacks.ended, id)
	told := len(c.events)
	switch {
	case c.bugs.keepEphemerals():
	case len(s.owned) <= maxEphemeralsPerEnd:
		c.deleteEphemerals(slices.Sorted(maps.Keys(s.owned)), z)
	case all || c.level == FirstLevel:
		// To sort them would take a third of the time.
		c.deleteEphemerals(slices.Collect(maps.Keys(s.owned)), z)
	default:
		c.sessions.leftovers[id] = s.owned
	}
	if c.bugs.dropSessionEvents() {
		c.events = c.events[:told]
	}
}

// leftover tells whether there is a znode at path that its session has left behind.
func (c *content) leftover(path string) bool {
	if len(c.sessions.leftovers) == 0 {
		return false
	}
	z := c.znode(path)
	return z != nil && z.kind == ephemeral && c.sessions.leftovers[z.owner] != nil
}
