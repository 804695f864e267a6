package tree

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// changes is the commit that is being made: its steps, which are in the content at once and can be
// taken back, and its events. Owned by the applier, which holds Tree.mu meanwhile.
type changes struct {
	*content  // that of the tree
	undo      []change
	events    []tiers.Event
	steps     []dataChange // those that make versions
	callbacks callbacks
	bugs      bugInjector
	enforce   bool // hard limits of quotas count
}

// change is one step, to be taken back when a later one fails.
type change struct {
	path string
	old  packed // nil: there was none

	session bool // a change of a session, not of a znode
	id      tiers.SessionID
	was     *session
}

// edit is set, as a step.
func (c *changes) edit(path string, now *state) {
	old := c.set(path, now)
	c.undo = append(c.undo, change{path: path, old: old})
	if len(c.pasts.rules) > 0 {
		c.trackChange(path, old)
	}
}

// editSession makes now the session of that id (nil: none), as a step.
func (c *changes) editSession(id tiers.SessionID, now *session) {
	old := c.sessions.put(id, now)
	c.undo = append(c.undo, change{session: true, id: id, was: old})
}

// event is to be fired if the commit succeeds.
func (c *changes) event(e tiers.EventType, path string, z *state, zxid tiers.Zxid) {
	c.events = append(c.events, eventOf(e, path, z, zxid))
}

// eventOf is the event of a change that has left z (or, at a deletion, has ended it).
func eventOf(e tiers.EventType, path string, z *state, zxid tiers.Zxid) tiers.Event {
	ev := tiers.Event{Type: e, Path: path, Zxid: zxid, ACL: z.acl.Entries}
	if e == tiers.NodeCreated || e == tiers.NodeDataChanged {
		ev.Data = z.data
	}
	return ev
}

// take deletes a childless znode in commit zxid.
func (c *changes) deleteZnode(path string, z *state, zxid tiers.Zxid) {
	parentPath := tiers.ParentPath(path)
	p := c.znode(parentPath)
	p.pzxid = zxid
	c.edit(parentPath, p)
	c.edit(path, nil)
	c.account(path, -1, -len(z.data))
	c.event(tiers.NodeDeleted, path, z, zxid)
	c.event(tiers.NodeChildrenChanged, parentPath, p, zxid)
}

// takeAll deletes ephemerals in commit zxid. It is quick if siblings follow each other.
func (c *changes) deleteEphemerals(paths []string, zxid tiers.Zxid) {
	c.undo = slices.Grow(c.undo, len(paths)+1)
	c.events = slices.Grow(c.events, 2*len(paths))
	var p, z state
	parent := ""
	for _, path := range paths {
		if up := tiers.ParentPath(path); up != parent {
			parent, p = up, state{}
			c.lookup(parent, &p)
			p.pzxid = zxid
			c.edit(parent, &p)
		}
		c.edit(path, nil)
		z = state{}
		c.unpack(path, c.undo[len(c.undo)-1].old, &z)
		c.account(path, -1, -len(z.data))
		c.event(tiers.NodeDeleted, path, &z, zxid)
		c.event(tiers.NodeChildrenChanged, parent, &p, zxid)
	}
}

// rollback takes all steps back.
func (c *changes) rollback() {
	// Sessions first, and those newest first: an ephemeral that comes back needs its owner's list.
	for i := len(c.undo) - 1; i >= 0; i-- {
		if x := &c.undo[i]; x.session {
			if now := c.sessions.put(x.id, x.was); x.was != nil && now == nil {
				c.sessions.ended.remove(x.id)
				delete(c.sessions.leftovers, x.id)
			}
		}
	}
	for i := len(c.undo) - 1; i >= 0; i-- {
		if x := &c.undo[i]; !x.session {
			c.put(x.path, x.old)
		}
	}
	c.reset()
	c.callbacks.drop()
}

// many is for how much the room is kept: a giant txn shall not hold its memory for ever.
const maxRetainedCap = 4096

// forget lets go of the steps and the events, and so begins the next commit.
func (c *changes) reset() {
	clear(c.undo)
	clear(c.events)
	clear(c.steps)
	c.undo, c.events, c.steps = c.undo[:0], c.events[:0], c.steps[:0]
	if cap(c.undo) > maxRetainedCap {
		c.undo = nil
	}
	if cap(c.events) > maxRetainedCap {
		c.events = nil
	}
	if cap(c.steps) > maxRetainedCap {
		c.steps = nil
	}
}
