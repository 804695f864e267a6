package sessions

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// A client that makes no writes in its registered session need not attach it. Only writes depend on
// the host, whereas the voters record heartbeats from any member. The holder of an HTTP lock is such
// a client. docs/internals/sessions.md explains why its lease is as safe as that of any other.

var (
	errBehindRead = fmt.Errorf("%w: this member has not yet applied the state that the client has read",
		tiers.ErrUnavailable)
	errNoLease = fmt.Errorf("%w: the session owns no ephemeral znode in this member's replicated tree",
		tiers.ErrUnavailable)
)

var _ sideband.LeaseRenewer = (*Manager)(nil)

// RenewLease implements sideband.LeaseRenewer. It does not change the table. With a zero
// r.Timeout, it only verifies the owner, and sends no heartbeat.
func (m *Manager) RenewLease(ctx context.Context, r sideband.LeaseRenewal) (time.Duration, error) {
	if err := m.verifyOwner(r.ID, r.Password, r.Seen); err != nil {
		return 0, &tiers.OpError{Op: "session", Err: err}
	}
	if r.Timeout == 0 {
		return 0, nil
	}
	if limit := m.clamp(r.Timeout); limit < r.Timeout {
		return 0, &tiers.OpError{Op: "session", Err: aboveMaximumError(r.Timeout, limit)}
	}
	logged, err := m.cfg.Renew(ctx, r.ID)
	if err != nil {
		return 0, &tiers.OpError{Op: "session", Err: err}
	}
	return min(r.Timeout, logged), nil
}

// verifyOwner returns nil if the password is that of a live session that owns an ephemeral znode in
// the replicated tree, at the zxid seen or later. It neither attaches nor renews the session.
func (m *Manager) verifyOwner(id tiers.SessionID, password []byte, seen tiers.Zxid) error {
	if err := m.Proves(id, password); err != nil {
		return err
	}
	log := m.cfg.Replicated
	if log.Zxid() < seen { // first, so that the following reads are at least that recent
		return errBehindRead
	}

	m.mu.Lock()
	s := m.sessions[id]
	stopped, closed := m.closed, s != nil && s.closePending || m.closedIDs.has(id)
	m.mu.Unlock()
	switch state, _ := log.SessionState(id); {
	case stopped:
		return tiers.ErrClosed
	case closed, state == Ended:
		return tiers.ErrSessionExpired
	case !log.Owns(id):
		return errNoLease
	}
	return m.checkTerminating(&attachRequest{id: id})
}

// isRenewedUnattached reports whether s belongs to the holder of an HTTP lock, whose heartbeats
// bypass the table. Its lastHeartbeat then says nothing about its client. Callers hold mu.
func (m *Manager) isRenewedUnattached(s *session) bool {
	return s.disconnect == nil && s.client != nil && s.client.FixedTimeout &&
		s.opened == replicated && m.cfg.Replicated.Owns(s.id)
}
