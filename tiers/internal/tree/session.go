package tree

import (
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// SessionStatus is what the tree knows of a session.
type SessionStatus uint8

const (
	SessionUnknown SessionStatus = iota // never opened here
	SessionLive
	SessionEnded // for ever
)

// SessionInfo is a live session.
type SessionInfo struct {
	ID         tiers.SessionID
	Timeout    time.Duration
	Host       Origin     // where its client is attached: only from there it may write
	Since      tiers.Zxid // of the last open or move
	AsOf       tiers.Zxid // what that said of itself: see tiers.Op. Only OnSessionMove tells it
	Ephemerals int
}

// Session tells what the tree knows of a session; the info is that of a live one.
func (t *Tree) Session(id tiers.SessionID) (SessionInfo, SessionStatus) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if s := t.sessions.get(id); s != nil {
		return s.info(id), SessionLive
	}
	if t.sessions.ended.has(id) {
		return SessionInfo{}, SessionEnded
	}
	return SessionInfo{}, SessionUnknown
}

// EachSession calls f with the live sessions, in no order, until it returns false. f must not call
// the tree.
func (t *Tree) EachSession(f func(SessionInfo) bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	t.sessions.live.each(func(id tiers.SessionID, s *session) bool { return f(s.info(id)) })
}

// ephemeralsOf has the paths of a session's ephemerals that begin with prefix, sorted; nil if there
// are none.
func (t *Tree) ephemeralsOf(id tiers.SessionID, prefix string) (v tiers.View) {
	t.mu.RLock()
	v.Zxid = t.zxid
	if s := t.sessions.get(id); s != nil {
		for path := range s.owned {
			if strings.HasPrefix(path, prefix) {
				v.Children = append(v.Children, path)
			}
		}
	}
	t.mu.RUnlock()
	slices.Sort(v.Children) // writes need not wait for that
	return v
}

// OnSessionEnd has f called at each session's end, by the applier, when the txn that ended it is
// applied and its events are fired. f may read the tree and must not block. To be set before the
// first Apply.
func (t *Tree) OnSessionEnd(f func(tiers.SessionID)) {
	r := &t.changes.callbacks
	r.onEnd = append(r.onEnd, f)
}

// OnSessionMove is likewise called whenever a session is opened or moved, with how it is then.
func (t *Tree) OnSessionMove(f func(SessionInfo)) {
	r := &t.changes.callbacks
	r.onMove = append(r.onMove, f)
}

// Expire ends the sessions that were not opened or moved after what their Expiry says, each in a
// commit of its own.
func (t *Tree) Expire(at int64, xs []Expiry) {
	t.mu.Lock()
	t.clock(at)
	for _, x := range xs {
		if s := t.sessions.get(x.Session); s != nil && s.since == x.Since {
			z := t.zxid + 1
			t.changes.endSession(x.Session, z, false)
			t.losses.recordRemoved(&t.changes)
			t.commit(z, Origin{}, nil)
		}
	}
	t.mu.Unlock()
	t.changes.callbacks.flush()
}

// openSession makes a session known, or moves a known one to host, in commit z.
func (c *changes) openSession(
	id tiers.SessionID, op *tiers.Op, host Origin, z tiers.Zxid,
) error {
	old := c.sessions.get(id)
	switch {
	case id == 0 || op.Timeout < time.Millisecond:
		return tiers.ErrBadArguments
	case c.sessions.ended.has(id):
		return tiers.ErrSessionExpired
	case old != nil && old.host != host && op.AsOf != 0 && old.since > op.AsOf:
		return tiers.ErrSessionMoved
	}
	s := &session{timeout: op.Timeout.Truncate(time.Millisecond), host: host, since: z}
	if old != nil {
		s.owned = old.owned
	} else {
		s.owned = make(map[string]struct{})
	}
	c.editSession(id, s)
	info := s.info(id)
	info.AsOf = op.AsOf
	c.callbacks.moved = append(c.callbacks.moved, info)
	return nil
}
