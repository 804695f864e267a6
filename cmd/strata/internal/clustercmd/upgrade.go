package clustercmd

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
)

func NewUpgrade() *cobra.Command {
	c, yes, output := &cli.AdminClient{}, false, ""
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Raise the cluster's feature level",
		Long: `Let the cluster use the features of its new version, once all members run it.

Members of neighbouring versions work together. The cluster then works at the level of the older
version, and each member can go back to it. This command raises the level for good: afterwards, no
member can go back to the older version.

Without --yes it only shows the cluster's level, and which members can't follow yet. The level
can't be raised while there are any, even if they are away.`,
		Example: `  strata upgrade          # can it be done?
  strata upgrade --yes`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			u, err := c.UpgradeStatus(cmd.Context())
			if err != nil {
				return err
			}
			raises := yes && u.Level != u.Newest && len(u.Waits) == 0
			if output == "text" || !raises { // JSON output is one document, with the final level
				err = cli.PrintAs(cmd.OutOrStdout(), output, u, "level "+describe(u)+"\n")
			}
			if err != nil || u.Level == u.Newest {
				return err
			}
			switch {
			case len(u.Waits) > 0:
				return errors.New("the level stays: " + strings.Join(u.Waits, "; "))
			case !yes:
				return errors.New("after this no member can go back to the version before: say " +
					"--yes to do it")
			}
			body, err := c.Do(cmd.Context(), http.MethodPost, "/v1/upgrade", nil,
				http.Header{"Strata-Confirm": {"upgrade"}}, nil)
			if err != nil {
				return err
			}
			u.Level = u.Newest
			err = cli.PrintAs(cmd.OutOrStdout(), output, u, fmt.Sprintf("raised to level %d\n",
				u.Level))
			return errors.Join(err, body.Close())
		},
	}
	c.Register(cmd.Flags())
	cli.OutputFlag(cmd.Flags(), &output)
	cmd.Flags().BoolVar(&yes, "yes", false, "do it")
	return cmd
}

// describe formats the cluster's feature level.
func describe(u *admin.Upgrade) string {
	switch {
	case u.Level == u.Newest:
		return fmt.Sprintf("%d, the newest that its members know", u.Level)
	case len(u.Waits) > 0:
		return fmt.Sprintf("%d, and %d once all members can follow: %s", u.Level, u.Newest,
			strings.Join(u.Waits, "; "))
	}
	return fmt.Sprintf("%d; all members can follow to %d: \"strata upgrade\"", u.Level, u.Newest)
}

// levelLine formats the feature level for "strata status". Older members report none.
func levelLine(s *admin.Status) string {
	if s.Upgrade == nil {
		return ""
	}
	return fmt.Sprintf("level     %s\n", describe(s.Upgrade))
}
