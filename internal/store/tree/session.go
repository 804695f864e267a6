package tree

import (
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// SessionStatus is the state of a session in the tree.
type SessionStatus uint8

const (
	SessionUnknown SessionStatus = iota // the session was never opened in this tree
	SessionLive
	SessionEnded // the session has ended and can never be reopened
)

// SessionInfo describes a live session.
type SessionInfo struct {
	ID         tiers.SessionID
	Timeout    time.Duration
	Host       Origin     // the member that it is attached to; only that member may write for it
	Since      tiers.Zxid // zxid of the commit that last opened or moved it
	AsOf       tiers.Zxid // tiers.Op.AsOf of that commit; set only for OnSessionMove
	Ephemerals int
	// Connection is the sideband.Connection.ID that registered the session. Below Level3 it is
	// set only for OnSessionMove.
	Connection uint64
	// Terminating is set if the session only awaits its expiry; see Tree.Terminate.
	Terminating bool
}

// Session returns the status of a session and, if it is live, its details.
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

// EachSession calls f for each live session, in no particular order, until f returns false. f runs
// under the read lock and must not call the tree.
func (t *Tree) EachSession(f func(SessionInfo) bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	t.sessions.live.each(func(id tiers.SessionID, s *session) bool { return f(s.info(id)) })
}

// ephemeralsOf returns a view whose Children are the sorted paths of the session's ephemeral znodes
// that start with prefix, or nil if there are none.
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
	slices.Sort(v.Children) // after unlocking, so that writes are not blocked
	return v
}

// OnSessionEnd registers f to be called whenever a session ends. f runs on the apply goroutine
// after the commit's watch events have fired. It may read the tree but must not block. OnSessionEnd
// must be called before the first Apply.
func (t *Tree) OnSessionEnd(f func(tiers.SessionID)) {
	r := &t.changes.callbacks
	r.onEnd = append(r.onEnd, f)
}

// OnSessionMove registers f to be called whenever a session is opened or moves to another member. f
// runs on the apply goroutine and must not block. OnSessionMove must be called before the first
// Apply.
func (t *Tree) OnSessionMove(f func(SessionInfo)) {
	r := &t.changes.callbacks
	r.onMove = append(r.onMove, f)
}

// Expire ends the given sessions, each in its own commit. It skips a session that was reopened or
// moved after the leader decided to expire it.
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

// openSession creates a session on the given member, or moves an existing session there, in the
// commit with zxid z. Only that member can then write for the session; see checkSession.
//
// Two rules keep a connection that its client has left from taking the session back. Op.AsOf
// rejects a request that was delayed on its way to the log. From Level3, the connection in Op.Data
// rejects the request of an agent that reattaches a session after its client has reconnected
// elsewhere.
func (c *changes) openSession(
	id tiers.SessionID, op *tiers.Op, host Origin, z tiers.Zxid,
) error {
	old := c.sessions.get(id)
	var held claim
	if old != nil {
		held = old.claim
	}
	conn, named := sideband.DecodeConnection(op.Data)
	takesOver := named && c.level >= Level3 && conn.ID != held.connection
	switch {
	case id == 0 || op.Timeout < time.Millisecond:
		return tiers.ErrBadArguments
	case c.sessions.ended.has(id), old != nil && old.terminating:
		return tiers.ErrSessionExpired
	case takesOver && conn.AsOf != 0 && held.since > conn.AsOf:
		return sideband.ErrSuperseded
	case old != nil && old.host != host && op.AsOf != 0 && old.since > op.AsOf:
		return tiers.ErrSessionMoved
	}
	s := &session{timeout: op.Timeout.Truncate(time.Millisecond), host: host, since: z}
	switch {
	case !takesOver:
		s.claim = held
	case conn.ID != 0:
		s.claim = claim{conn.ID, z}
	}
	if old != nil {
		s.owned = old.owned
	} else {
		s.owned = make(map[string]struct{})
	}
	c.editSession(id, s)
	info := s.info(id)
	info.AsOf, info.Connection = op.AsOf, conn.ID
	c.callbacks.moved = append(c.callbacks.moved, info)
	return nil
}
