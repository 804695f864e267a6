package sessions

import (
	"fmt"

	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/tiers"
)

// A session that an administrator has ended is terminating until its lease has run out. Its host
// disconnects the holder immediately, which gives the holder the most time to stop. That is only a
// courtesy: a holder that is not notified stops at the end of its lease. The table entry remains
// until the log ends the session, so that its znodes are deleted in all tiers together.

var (
	errTerminated  = fmt.Errorf("%w: %w", tiers.ErrSessionExpired, sessioninfo.ErrEnded)
	errTerminating = fmt.Errorf("%w: %w, which expires when its lease has run out",
		tiers.ErrUnavailable, sessioninfo.ErrEnded)
)

// Terminate disconnects the holder of a session that an administrator has ended, and rejects its
// further writes. It does not block.
func (m *Manager) Terminate(id tiers.SessionID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.sessions[id]; s != nil {
		s.terminated = true
		disconnectHolder(m, s, errTerminated)
	}
}

// checkTerminating returns the error for c if its session is terminating, and otherwise nil.
//
// A handshake is refused as unavailable, because a ZooKeeper client that learns of its expiry
// expects its ephemeral znodes to be deleted, and may create them again. An agent that reattaches
// the session is told of the expiry instead, so that it disconnects the holder and stops retrying.
func (m *Manager) checkTerminating(c *attachRequest) error {
	switch {
	case m.cfg.Terminating == nil || !m.cfg.Terminating(c.id):
		return nil
	case c.reattach:
		return errTerminated
	}
	return errTerminating
}
