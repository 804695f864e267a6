package settings

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
)

// adoptExistingData derives the defaults of --data-dir and --name from an existing data directory.
// This matters in containers, where the host name changes with every run, and where earlier runs
// may have stored their data directly in the working directory.
func (s *Member) adoptExistingData(flags *pflag.FlagSet) error {
	if !cli.FlagGiven(flags.Lookup("data-dir")) && coord.StoredName(".") != "" {
		if coord.StoredName(s.DataDir) != "" {
			return fmt.Errorf("both the working directory and ./%s contain a member's data: choose one with --data-dir", s.DataDir)
		}
		s.DataDir = "."
	}
	// Default to the name stored in the data directory only if there are no peers to join.
	// Otherwise keep the host name, so that a cloned disk is rejected instead of starting as a
	// duplicate voter.
	if s.Name == "" && len(s.peerAddresses()) == 0 {
		s.Name = coord.StoredName(s.DataDir)
	}
	return nil
}
