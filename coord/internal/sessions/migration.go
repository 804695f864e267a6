package sessions

import (
	"context"
	"crypto/subtle"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// ZooKeeper accepts only the passwords that it derives from session IDs. While a migration is
// reversible, ZooKeeper clients therefore receive those passwords, and their sessions are
// registered immediately so that an export contains them. Anyone can compute such a password, so it
// never revives a session that the cluster does not know. Finalization disconnects the clients,
// which adopt Strata's password at their next handshake.

func (c *Config) migrationPhase() migration.Phase {
	if c.Migration == nil {
		return migration.None
	}
	return c.Migration().Phase
}

// isImported reports whether a newly generated session ID is already in use by a session that was
// imported from ZooKeeper.
func (c *Config) isImported(id tiers.SessionID) bool {
	if c.Migration == nil {
		return false
	}
	state, _ := c.Replicated.SessionState(id)
	return state != Unknown
}

// acceptsZooKeeperPassword reports whether password is ZooKeeper's for id, and is still accepted.
func (c *Config) acceptsZooKeeperPassword(id tiers.SessionID, password []byte) bool {
	want := migration.Password(id)
	return c.migrationPhase() != migration.None && subtle.ConstantTimeCompare(want[:], password) == 1
}

// unknownSessionError rejects a ZooKeeper password for a session that no member holds.
func unknownSessionError(fresh bool) error {
	if fresh {
		return tiers.ErrSessionExpired
	}
	return errUnknownWithoutQuorum
}

// keepReversible makes a session that was just opened or resumed able to survive a rollback of the
// migration from ZooKeeper. It applies only to ZooKeeper clients, and only until the migration is
// finalized. It returns the lease to give the client.
func keepReversible(ctx context.Context, m *Manager, l tiers.Lease) tiers.Lease {
	if m.cfg.migrationPhase() != migration.Reversible || !migration.IsZooKeeperClient(ctx) {
		return l
	}
	m.mu.Lock()
	s := m.sessions[l.ID]
	if s == nil || s.generation != l.Grip {
		m.mu.Unlock()
		return l
	}
	s.zooKeeperGeneration = l.Grip
	m.mu.Unlock()
	s.order.Lock()
	m.register(s)
	s.order.Unlock()
	l.Password = migration.Password(l.ID)
	return l
}

// replaceZooKeeperPassword disconnects a client that still has a ZooKeeper-derived session password
// after the migration is finalized, so that it receives Strata's password when it reconnects.
// Callers hold m.mu.
func replaceZooKeeperPassword(m *Manager, s *session) {
	if s.zooKeeperGeneration == s.generation && m.cfg.migrationPhase() != migration.Reversible {
		disconnectHolder(m, s, tiers.ErrSessionMoved)
	}
}
