package sessions

import (
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

// ownership tracks whether a session owns ephemeral znodes in the replicated tree. Manager.mu
// guards it.
type ownership struct {
	// owns is set if the session owns an ephemeral znode in the replicated tree, or has a pending
	// create that may produce one.
	owns bool
	// inherited is set if the session created its ephemeral znodes through another member, and the
	// log does not list this member as its host yet. This member then knows of no heartbeat that a
	// quorum has confirmed.
	inherited bool
	// creating counts the session's ephemeral creates in the replicated tree that are in flight or
	// whose outcome is unknown.
	creating int32
	// attached is when the client connected to this member, and seen is the last zxid that it had
	// seen then. attached is cleared once the local replica is known to contain all ephemeral
	// znodes that the client may have created through other members.
	attached time.Time
	seen     tiers.Zxid
	// loggedTimeout is the shortest timeout that the log may have for the session while a change
	// of the timeout is uncommitted, and zero otherwise.
	loggedTimeout time.Duration
}

// SafeUntil implements tiers.SafeSessions.
func (m *Manager) SafeUntil(id tiers.SessionID) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, log := m.sessions[id], m.cfg.Replicated
	if s == nil {
		return lease.Unknown()
	}
	switch verified := s.verifyOwnership(log); {
	case s.inherited:
		return lease.Unconfirmed()
	case !verified:
		deadline := m.cfg.Checkpoint.beforeRestart().Deadline(id, s.seen)
		if !deadline.IsZero() || !s.owns {
			return deadline
		}
	case !s.owns:
		return time.Time{}
	}
	renewed := s.loggedAt
	if at := log.Renewed(id); at.After(renewed) {
		renewed = at
	}
	if renewed.IsZero() { // The log refused to open the session, so the create failed too.
		return time.Time{}
	}
	return renewed.Add(s.leaseTimeout())
}

// leaseTimeout returns how long the session is certain to stay alive after a heartbeat that a
// quorum has confirmed.
func (s *session) leaseTimeout() time.Duration {
	if s.loggedTimeout > 0 {
		return min(s.loggedTimeout, s.timeout)
	}
	return s.timeout
}

// verifyOwnership checks the local tree for znodes that the client created through other members
// before it attached, and reports whether the result is conclusive. Callers hold Manager.mu.
func (s *session) verifyOwnership(log Replicated) bool {
	if s.attached.IsZero() {
		return true
	}
	age, caughtUp := log.Freshness()
	if !caughtUp {
		return false
	}
	current := log.Zxid() >= s.seen || age < time.Since(s.attached)
	if !s.owns && log.Owns(s.id) {
		s.owns, s.inherited = true, true
		s.opened |= replicated
		s.needsRegistration = true
	}
	// Finding no ephemeral znodes is inconclusive if the local replica is behind, or if the session
	// has expired: its znodes are then gone, but its client may still believe that it holds a lock.
	if state, _ := log.SessionState(s.id); !current || state == Ended {
		return false
	}
	s.attached = time.Time{}
	return true
}

// releaseOwnership clears the session's ownership flag once its last ephemeral znode in the
// replicated tree is deleted. Its client then no longer needs a quorum to confirm its heartbeats.
// Callers hold Manager.mu.
func (s *session) releaseOwnership(log Replicated) {
	if !s.owns || s.inherited || s.creating > 0 || log.Owns(s.id) {
		return
	}
	if state, _ := log.SessionState(s.id); state != Ended {
		s.owns = false
	}
}

// finishCreates records the outcome of n ephemeral creates in the replicated tree.
func (t *Tier) finishCreates(s *session, n int32, err error) {
	if errors.Is(err, tiers.ErrUnknownOutcome) {
		return
	}
	t.m.mu.Lock()
	defer t.m.mu.Unlock()
	s.creating -= n
}
