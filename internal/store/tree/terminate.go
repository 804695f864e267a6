package tree

import "github.com/strata-coord/strata/tiers"

// Terminate ends a session at an administrator's request, in one commit. It does nothing below
// Level5, or if the session has ended or is terminating already.
//
// A session that owns ephemeral znodes may have a lease, so it only becomes terminating: it keeps
// its znodes until Expire ends it, and its transactions fail as if it had expired. That includes
// a close, a move and a change of its timeout.
//
// Any other session ends immediately, even if the tree has never recorded it. A registration or a
// lock request that is still in flight then fails.
func (t *Tree) Terminate(at int64, id tiers.SessionID) {
	t.mu.Lock()
	defer t.changes.callbacks.flush()
	defer t.mu.Unlock()
	s := t.sessions.get(id)
	if t.level < Level5 || id == 0 || t.sessions.ended.has(id) || s != nil && s.terminating {
		return
	}
	t.clock(at)
	c, z := &t.changes, t.zxid+1
	switch {
	case s == nil:
		t.sessions.ended.add(id)
		c.callbacks.ended = append(c.callbacks.ended, id)
	case len(s.owned) == 0:
		c.endSession(id, z, false)
	default:
		t.sessions.markTerminating(id)
	}
	c.callbacks.terminated = append(c.callbacks.terminated, id)
	t.commit(z, Origin{}, nil)
}

// OnSessionTerminate registers f to be called whenever Terminate takes effect, before the callbacks
// of OnSessionEnd. It is also called for a terminating session that a snapshot reveals. f runs on
// the apply goroutine and must not block. OnSessionTerminate must be called before the first Apply.
func (t *Tree) OnSessionTerminate(f func(tiers.SessionID)) {
	r := &t.changes.callbacks
	r.onTerminate = append(r.onTerminate, f)
}

// markTerminating returns false if the session is not live, or is terminating already.
func (s *sessions) markTerminating(id tiers.SessionID) bool {
	old := s.get(id)
	if old == nil || old.terminating {
		return false
	}
	marked := *old
	marked.terminating = true
	s.put(id, &marked)
	return true
}
