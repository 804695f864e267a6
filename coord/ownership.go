package coord

import (
	"path/filepath"

	"github.com/strata-coord/strata/coord/internal/sessions"
)

// ownershipFile is the file in a member's data directory that records which sessions own ephemeral
// znodes; see sessions.Checkpoint.
const ownershipFile = "ownership"

// openCheckpoint loads the record of which sessions own ephemeral znodes. A failure is only logged,
// because the member needs the record only to resume sessions without a quorum.
func openCheckpoint(m *member) *sessions.Checkpoint {
	c, err := sessions.OpenCheckpoint(filepath.Join(m.dir.Path(), ownershipFile), m.replicated())
	if err != nil {
		m.log.Warn("failed to load the session ownership checkpoint; ZooKeeper clients need a quorum to resume their sessions", "err", err)
	}
	return c
}

// saveCheckpoint records which sessions own ephemeral znodes in the replicated tree.
func saveCheckpoint(m *member) {
	if err := m.owners.Save(m.table.StrongOwners); err != nil {
		m.log.Warn("failed to save the session ownership checkpoint; after a restart, ZooKeeper clients will need a quorum to resume their sessions",
			"err", err)
	}
}
