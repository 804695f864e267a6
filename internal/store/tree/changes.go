package tree

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// changes holds the commit in progress. Changes modify the content immediately and are recorded in
// an undo log, while watch events are buffered until the commit succeeds. Only the apply goroutine
// uses it, with Tree.mu held.
type changes struct {
	*content  // the tree's content
	undo      []change
	events    []tiers.Event
	steps     []dataChange // changes that add a version to a history
	callbacks callbacks
	bugs      bugInjector
	enforce   bool // whether hard quota limits are enforced

	alwaysExtended bool // see Tree.AllowExtendedOps
}

// change is an undo log record, used to roll back a transaction when a later op fails.
type change struct {
	path string
	old  stored // previous state; zero if the znode did not exist

	session bool // the record is for a session rather than a znode
	id      tiers.SessionID
	was     *session
}

// edit replaces the znode at path with a new state, or deletes it if that is nil, and records the
// change in the undo log.
func (c *changes) edit(path string, now *state) {
	c.record(path, c.set(path, now))
}

// editAt is like edit for an existing znode that the caller has already located.
func (c *changes) editAt(at cursor[string, packed], now *state) {
	p := now.store()
	old := c.znodes.replace(at, p)
	c.updateDerived(at.key, old, p)
	c.record(at.key, old)
}

// record logs a change to the znode at path, for rollback and for its version history.
func (c *changes) record(path string, old stored) {
	c.undo = append(c.undo, change{path: path, old: old})
	if len(c.pasts.rules) > 0 {
		c.trackChange(path, old)
	}
}

// editSession replaces the session with the given ID, or removes it if the new value is nil, and
// records the change in the undo log.
func (c *changes) editSession(id tiers.SessionID, now *session) {
	old := c.sessions.put(id, now)
	c.undo = append(c.undo, change{session: true, id: id, was: old})
}

// event buffers a watch event, which fires only if the commit succeeds.
func (c *changes) event(e tiers.EventType, path string, z *state, zxid tiers.Zxid) {
	c.events = append(c.events, eventOf(e, path, z, zxid))
}

// eventOf builds a watch event. z is the znode after the change, or its last state if it was
// deleted.
func eventOf(e tiers.EventType, path string, z *state, zxid tiers.Zxid) tiers.Event {
	ev := tiers.Event{Type: e, Path: path, Zxid: zxid, ACL: z.acl.Entries}
	if e == tiers.NodeCreated || e == tiers.NodeDataChanged {
		ev.Data = z.data
	}
	return ev
}

// deleteZnode deletes a childless znode as part of the commit with the given zxid.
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

// deleteEphemerals deletes ephemeral znodes as part of the commit with the given zxid. It is faster
// if siblings are adjacent in paths.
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

// rollback undoes all changes of the commit in progress.
func (c *changes) rollback() {
	// Undo session changes first, newest first, because restoring an ephemeral znode requires its
	// owner to exist.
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

// maxRetainedCap is the largest buffer capacity that is reused between commits, so that one huge
// transaction does not pin memory permanently.
const maxRetainedCap = 4096

// reset clears the undo log and the buffered events for the next commit.
func (c *changes) reset() {
	c.acls.sweep()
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
