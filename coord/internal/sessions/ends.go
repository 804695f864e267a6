package sessions

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// backlog is how long it takes at most to read what clients sent while this member was away. They
// may have left since.
const backlog = time.Second

// forget drops a session from the table.
func (m *Manager) forget(s *session) {
	m.mu.Lock()
	if m.sessions[s.id] == s {
		delete(m.sessions, s.id)
	}
	m.mu.Unlock()
}

// drop forgets a session and has its holder cut. Callers hold mu.
func (m *Manager) drop(s *session, why error) {
	delete(m.sessions, s.id)
	release(m, s, why)
}

// release has the session's holder cut. Callers hold m.mu.
func release(m *Manager, s *session, why error) {
	if cut := s.cut; cut != nil {
		s.cut = nil
		m.later(func() { cut(why) })
	}
}

// writes reports whether a write of the session is still to be answered.
func (s *session) writes() bool {
	p := s.latest.Load()
	if p == nil || !p.Answered() {
		return p != nil
	}
	s.latest.CompareAndSwap(p, nil) // with its answer
	return false
}

// end forgets a session that has ended, and ends it in the trees besides the replicated one.
// Callers hold mu.
func (m *Manager) end(s *session) {
	if others := s.opened &^ replicated; others != 0 {
		m.later(func() { m.endIn(expireTxn(s.id), others) })
	}
	m.over.note(s.id, !m.opened(s.id))
	m.drop(s, tiers.ErrSessionExpired)
}

// suspend forgets a silent session without ending it: its client may be elsewhere, or come back.
// Callers hold mu.
func (m *Manager) suspend(s *session) {
	if others := s.opened &^ replicated; others != 0 {
		m.later(func() { m.endIn(expireTxn(s.id), others) })
	}
	m.moved[s.id] = note{at: time.Now()}
	m.drop(s, tiers.ErrSessionMoved)
}

// endings is when sessions ended here that other members, or other starts of this one, have opened.
// Those may have forgotten them.
type endings map[tiers.SessionID]time.Time

// note notes the end of a session, if it is foreign.
func (e endings) note(id tiers.SessionID, foreign bool) {
	if foreign {
		e[id] = time.Now()
	}
}

// opened tells whether this start of this member has opened the session, so that it knows all of
// its life.
func (m *Manager) opened(id tiers.SessionID) bool {
	member, incarnation, _ := m.cfg.Replicated.Number()
	home, start := id.Home()
	return home == member && start == incarnation
}

// endedInLog is called by the applier when the log has ended a session. What it owned elsewhere
// goes with it, at each member.
func (m *Manager) endedInLog(id tiers.SessionID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch s := m.sessions[id]; {
	case m.closed:
	case s == nil:
		m.later(func() { m.endIn(expireTxn(id), m.required) })
	case !s.ending:
		m.end(s)
	}
}

// expire ends the sessions whose clients were silent for their timeout, within a tick.
func (m *Manager) expire(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.excuse(now)
	readOnly := m.cfg.Replicated.ReadOnly()
	if readOnly {
		m.away = now.Add(m.cfg.Tick + backlog)
	}
	for id, s := range m.sessions {
		s.releaseOwnership(m.cfg.Replicated)
		writes := s.writes()
		if s.ending || now.Sub(s.touched) < s.timeout {
			continue
		}
		// What the log knows as live, the log ends. Without a majority nobody can: the session lets
		// go of what it owns on this side, and has it again if its client comes back.
		if readOnly {
			m.log.Info("a session is silent, without a majority to end it", "session", id)
			m.suspend(s)
			continue
		}
		if state, _ := m.cfg.Replicated.SessionState(id); s.opened.has(replicated) &&
			state == Live {
			continue
		}
		if s.touched.Before(m.away) && (s.unlisted || !s.opened.has(replicated)) {
			m.log.Info("a session is silent here, and may be at another member", "session", id)
			m.suspend(s)
			continue
		}
		if writes && s.opened == 0 {
			// It ends behind its writes, as it would in the log. Nobody waits for that: it owns
			// nothing.
			release(m, s, tiers.ErrSessionMoved)
			continue
		}
		m.log.Info("a session has expired",
			"session", id, "timeout", s.timeout, "attached", s.cut != nil)
		m.end(s)
	}
	for id, n := range m.moved {
		if now.Sub(n.at) > 2*m.timeouts.Load().max {
			delete(m.moved, id)
		}
	}
	for id, s := range m.strays {
		if now.Sub(s.last) > 2*m.timeouts.Load().max {
			delete(m.strays, id)
		}
	}
	for id, at := range m.over {
		if now.Sub(at) > 2*m.timeouts.Load().max {
			delete(m.over, id)
		}
	}
}

// excuse adds the time for which this process was stopped to the sessions' time: their clients
// could not be heard. Callers hold mu.
func (m *Manager) excuse(now time.Time) {
	stopped := now.Sub(m.ticked) - m.cfg.Tick
	m.ticked = now
	if stopped < m.cfg.Tick {
		return
	}
	m.log.Warn(
		"this process was stopped for a while; the clients of local sessions get that much more time",
		"stopped", stopped)
	for _, s := range m.sessions {
		if s.touched = s.touched.Add(stopped); s.touched.After(now) {
			s.touched = now
		}
	}
	// Clients leave a silent member after two thirds of their timeout.
	if stopped > m.timeouts.Load().min/2 {
		m.away = now.Add(backlog)
	}
}
