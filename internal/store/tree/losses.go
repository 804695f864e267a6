package tree

import (
	"time"

	"github.com/strata-coord/strata/internal/store/loss"
	"github.com/strata-coord/strata/tiers"
)

// lossTracker records the ephemeral znodes that were lost to session expiry, as opposed to being
// removed by clients. It is not replicated, and is guarded by Tree.mu.
type lossTracker struct {
	table  loss.Table
	closed closedSessions
}

// readLosses lists the children of a znode that were recently removed by session expiry, for a
// WantLosses query.
func (t *Tree) readLosses(q *tiers.Query) (tiers.View, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	path := readPath(q.Path)
	var losses []tiers.Loss
	var ok bool
	if z := t.znode(path); z != nil {
		losses, ok = t.losses.table.List(path, z.acl.List, q.Caller)
	} else {
		losses, ok = t.losses.table.ListDeleted(path, t.ancestorACL, q.Caller)
	}
	if !ok {
		return tiers.View{Zxid: t.zxid},
			&tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoAuth}
	}
	return tiers.View{Zxid: t.zxid, Losses: losses}, nil
}

// recordRemoved records the ephemeral znodes that the current commit has deleted as lost to session
// expiry. It skips the leftovers of sessions that their clients have closed.
func (l *lossTracker) recordRemoved(c *changes) {
	for i := range c.undo {
		if x := &c.undo[i]; !x.session && x.old.exists() && !c.exists(x.path) {
			var z state
			c.unpack(x.path, x.old, &z)
			if !l.closed.has(z.owner) {
				l.record(c.content, x.path, &z)
			}
		}
	}
}

// recordMissed records the ephemeral znodes that disappear with their sessions when a snapshot
// replaces the state. They all count as lost to session expiry, because a snapshot does not
// distinguish closed sessions from expired ones.
func (l *lossTracker) recordMissed(old, now *content) {
	budget := loss.MaxEntries
	for id, s := range old.sessions.live.each {
		if now.sessions.get(id) != nil {
			continue
		}
		for path := range s.owned {
			if z := old.znode(path); z != nil && !now.exists(path) {
				l.record(now, path, z)
			}
			budget--
			if budget == 0 {
				return
			}
		}
	}
}

func (l *lossTracker) record(now *content, path string, z *state) {
	dir, name := tiers.SplitPath(path)
	parent := now.znode(dir)
	if parent == nil {
		return
	}
	lost := tiers.Loss{
		Name: name, Time: time.UnixMilli(now.at), Data: z.data, Siblings: parent.kids.len(),
	}
	if lost.Data == nil {
		lost.Data = []byte{}
	}
	l.table.Add(dir, lost, z.acl.List, parent.acl.List)
}

// closedSessions holds the sessions that clients have closed most recently, in two generations of
// up to maxClosedSessions each.
type closedSessions struct{ current, previous map[tiers.SessionID]bool }

const maxClosedSessions = 1 << 13

func (c *closedSessions) add(id tiers.SessionID) {
	if c.current == nil || len(c.current) == maxClosedSessions {
		c.current, c.previous = make(map[tiers.SessionID]bool), c.current
	}
	c.current[id] = true
}

func (c *closedSessions) has(id tiers.SessionID) bool { return c.current[id] || c.previous[id] }

// RecentlyClosed reports whether a client has recently closed the session. It returns false for a
// session that expired, and for one whose end this member learned from a snapshot.
func (t *Tree) RecentlyClosed(id tiers.SessionID) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.losses.closed.has(id)
}

// update keeps the list of expired ephemeral znodes current after a client's transaction: znodes
// that it created or deleted no longer count as expired. It also remembers a session that the
// transaction closed.
func (l *lossTracker) update(c *changes, txn *tiers.Txn) {
	if len(txn.Ops) == 1 && txn.Ops[0].Kind == tiers.OpCloseSession {
		if txn.Ops[0].Expired { // never set in the log, which expires sessions with Expire
			l.recordRemoved(c)
			return
		}
		l.closed.add(txn.Session)
	}
	if l.table.Empty() {
		return
	}
	for i := range c.events {
		switch ev := &c.events[i]; ev.Type {
		case tiers.NodeDeleted:
			l.table.Deleted(ev.Path)
		case tiers.NodeCreated:
			siblings := 0
			if p, ok := c.znodes.get(ev.Path); ok && p.owner() != 0 {
				siblings = c.lists[tiers.ParentPath(ev.Path)].len()
			}
			l.table.Created(ev.Path, siblings)
		default:
		}
	}
}
