package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/tiers"
)

// AddHint appends to an error of cmd the flag that would resolve it, if there is one.
func AddHint(err error, cmd *cobra.Command) error {
	login := cmd.Flags().Lookup("login")
	switch {
	case errors.Is(err, release.ErrNameTaken):
		return fmt.Errorf("%w with --name", err)
	case !errors.Is(err, tiers.ErrNoAuth) || login != nil && login.Changed:
		return err
	case login != nil:
		return fmt.Errorf("%w: use --login to authenticate as a user who has permission", err)
	}
	return err
}
