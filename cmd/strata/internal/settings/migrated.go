package settings

import (
	"os"
	"path/filepath"

	"github.com/strata-coord/strata/internal/migration"
)

// isMigrated reports whether the member replaces a ZooKeeper server, or is about to.
func (s *Member) isMigrated() bool {
	_, err := os.Stat(filepath.Join(s.DataDir, migration.MarkerFile))
	return err == nil || s.Migrating
}

// applyMigratedDefaults gives a migrated member an admin listener. Unlike ZooKeeper, a member needs
// it for the status and for backups. The AdminServer is often disabled because another application
// needs its port, so the member takes a free one.
func (s *Member) applyMigratedDefaults() {
	if s.zoo != nil && s.zoo.adminDisabled && !s.security.trustLoopback && s.isMigrated() {
		s.listeners.AdminListen = "127.0.0.1:0"
	}
}
