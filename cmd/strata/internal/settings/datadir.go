package settings

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
)

// adoptExistingData derives the defaults of --data-dir and --name from the member that is already
// on disk. A container needs both: it has a new host name at every run, and its working directory
// is the volume, which earlier runs may have used as the data directory.
func (s *Member) adoptExistingData(flags *pflag.FlagSet) error {
	if !cli.FlagGiven(flags.Lookup("data-dir")) && coord.StoredName(".") != "" {
		if coord.StoredName(s.DataDir) != "" {
			return fmt.Errorf("both the working directory and ./%s contain a member's data: "+
				"choose one with --data-dir", s.DataDir)
		}
		s.DataDir = "."
	}
	// With --join, the host name remains the default, so that a cloned disk is refused instead of
	// starting as a duplicate voter.
	if s.Name == "" && len(s.peerAddresses()) == 0 {
		s.Name = coord.StoredName(s.DataDir)
	}
	return nil
}
