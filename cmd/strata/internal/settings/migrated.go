package settings

import (
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/auth/localtoken"
	"github.com/strata-coord/strata/internal/migration"
)

// applyMigratedDefaults changes the defaults of a member that replaces a ZooKeeper server, where
// local users cannot bypass ACLs.
func (s *Member) applyMigratedDefaults(flags *pflag.FlagSet) {
	if s.zoo != nil || s.Migrating || localtoken.IsRequired(s.DataDir) {
		s.distrustLoopbackByDefault(flags, s.DataDir)
	}
	_, err := os.Stat(filepath.Join(s.DataDir, migration.MarkerFile))
	if err != nil && !s.Migrating {
		return
	}
	if !cli.FlagGiven(flags.Lookup("trust-loopback")) {
		s.security.trustLoopback, s.security.adminOnly = false, false
	}
	// Unlike ZooKeeper, a member needs its admin API for the status and for backups. The
	// AdminServer is often disabled because another application needs its port, so take a free one.
	if s.zoo != nil && s.zoo.adminDisabled && !s.security.trustLoopback {
		s.listeners.AdminListen = "127.0.0.1:0"
	}
}
