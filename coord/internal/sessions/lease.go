package sessions

import (
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// SafeUntil implements tiers.SafeSessions.
func (m *Manager) SafeUntil(id tiers.SessionID) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, log := m.sessions[id], m.cfg.Replicated
	if s == nil {
		return lease.Unknown()
	}
	var previous *lease.Checkpoint
	s.verifyOwnership(log)
	if !s.ownership.Verified() {
		previous = m.cfg.Checkpoint.beforeRestart()
	}
	renewed := s.loggedAt
	if s.ownership.Owns() {
		if at := log.Renewed(id); at.After(renewed) {
			renewed = at
		}
	}
	return s.ownership.Deadline(id, renewed, s.timeout, previous)
}

var (
	_ lease.Notifier         = (*Manager)(nil)
	_ sideband.StallReporter = (*Manager)(nil)
)

// Renewals implements lease.Notifier.
func (m *Manager) Renewals() chan struct{} { return m.cfg.Renewals }

// WritesStalledFor implements sideband.StallReporter.
func (m *Manager) WritesStalledFor() time.Duration {
	if m.cfg.StalledFor == nil {
		return 0
	}
	return m.cfg.StalledFor()
}

// replicaOf returns the local replica's state of a session. Entries may be applied between the
// reads, so their order matters: a znode at or below the zxid shows as owned, or else as ended.
func replicaOf(log Replicated, id tiers.SessionID) lease.Replica {
	now := time.Now()
	age, caughtUp := log.Freshness()
	zxid := log.Zxid()
	owns := log.Owns(id)
	state, _ := log.SessionState(id)
	return lease.Replica{
		CaughtUp: caughtUp, AsOf: now.Add(-age), Zxid: zxid, Owns: owns, Ended: state == Ended,
	}
}

// verifyOwnership checks the local tree for znodes that the client created through other members
// before it attached. Callers hold Manager.mu.
func (s *session) verifyOwnership(log Replicated) {
	if !s.ownership.Verified() && s.ownership.Verify(replicaOf(log, s.id)) {
		s.opened |= replicated
		s.needsRegistration = true
	}
}

// releaseOwnership ends the session's lease once its last ephemeral znode in the replicated tree is
// deleted. Callers hold Manager.mu.
func (s *session) releaseOwnership(log Replicated) {
	if s.ownership.Owns() && !log.Owns(s.id) {
		s.ownership.Release(replicaOf(log, s.id))
	}
}

// finishCreates records the outcome of n ephemeral creates in the replicated tree.
func (t *Tier) finishCreates(s *session, n int32, err error) {
	if errors.Is(err, tiers.ErrUnknownOutcome) {
		return
	}
	t.m.mu.Lock()
	defer t.m.mu.Unlock()
	s.ownership.FinishCreates(n, err == nil)
}
