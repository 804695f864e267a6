package tree

import (
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
	"github.com/strata-coord/strata/tiers/internal/loss"
)

// readLosses serves a WantLosses query.
func (t *Tree) readLosses(q *tiers.Query) (tiers.View, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	path := reading(q.Path)
	var acl *access.List
	if z := t.znode(path); z != nil {
		acl = z.acl.List
	}
	losses, ok := t.losses.List(path, acl, q.Caller)
	if !ok {
		return tiers.View{Zxid: t.zxid}, &tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoAuth}
	}
	return tiers.View{Zxid: t.zxid, Losses: losses}, nil
}

// recordLosses records the ephemerals that the current commit has removed as lost.
func (t *Tree) recordLosses() {
	for i := range t.changes.undo {
		if x := &t.changes.undo[i]; !x.session && x.old != nil && !t.exists(x.path) {
			var z state
			t.open(x.path, x.old, &z)
			t.recordLoss(x.path, &z)
		}
	}
}

// recordMissedLosses records the ephemerals of sessions that ended between old and the current
// state. A snapshot does not distinguish closed sessions from expired ones.
func (t *Tree) recordMissedLosses(old *content) {
	budget := loss.MaxEntries
	old.sessions.live.each(func(id tiers.SessionID, s *session) bool {
		if t.sessions.get(id) != nil {
			return true
		}
		for path := range s.owned {
			if z := old.znode(path); z != nil && !t.exists(path) {
				t.recordLoss(path, z)
			}
			if budget--; budget == 0 {
				return false
			}
		}
		return true
	})
}

func (t *Tree) recordLoss(path string, z *state) {
	dir, name := tiers.SplitPath(path)
	parent := t.znode(dir)
	if parent == nil {
		return
	}
	l := tiers.Loss{Name: name, Time: time.UnixMilli(t.at), Data: z.data, Siblings: parent.kids.len()}
	if l.Data == nil {
		l.Data = []byte{}
	}
	t.losses.Add(dir, l, z.acl.List, parent.acl.List)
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

// RecentlyClosed reports whether a client has recently closed the session. It returns false for a
// session that expired, and for one whose end this member learned from a snapshot.
func (t *Tree) RecentlyClosed(id tiers.SessionID) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.closed.current[id] || t.closed.previous[id]
}

// updateLosses records the removals that a client's txn explains, and its creates.
func (t *Tree) updateLosses(txn *tiers.Txn) {
	if len(txn.Ops) == 1 && txn.Ops[0].Kind == tiers.OpCloseSession {
		if txn.Ops[0].Expired { // never set in the log, which expires sessions with Expire
			t.recordLosses()
			return
		}
		t.closed.add(txn.Session)
	}
	if t.losses.Empty() {
		return
	}
	for i := range t.changes.events {
		switch ev := &t.changes.events[i]; ev.Type {
		case tiers.NodeDeleted:
			t.losses.Deleted(ev.Path)
		case tiers.NodeCreated:
			siblings := 0
			if p, ok := t.znodes.get(ev.Path); ok && p.owner() != 0 {
				siblings = t.lists[tiers.ParentPath(ev.Path)].len()
			}
			t.losses.Created(ev.Path, siblings)
		default:
		}
	}
}
