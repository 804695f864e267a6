package clustercmd

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/admin"
)

func NewUpgrade() *cobra.Command {
	c, yes, output := &cli.AdminClient{}, false, ""
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Raise the cluster's feature level",
		Long: `Raise the cluster's feature level, which enables the features of a new version once
all members run it.

Members that run adjacent versions of Strata interoperate. Until the feature level is raised, the
cluster uses only the older version's features, and any member can be downgraded. Raising the level
is irreversible: afterwards, no member can run the older version.

Without --yes, the command only shows the cluster's current feature level, and the members whose
version of Strata does not support the next level. Such members block the upgrade even while they
are down.`,
		Example: `  strata upgrade          # check whether all members are ready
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
			if output == "text" || !raises { // print only one JSON document, with the final level
				err = cli.PrintAs(cmd.OutOrStdout(), output, u, "level "+describeLevel(u)+"\n")
			}
			if err != nil || u.Level == u.Newest {
				return err
			}
			switch {
			case len(u.Waits) > 0:
				return errors.New("cannot raise the feature level: " + strings.Join(u.Waits, "; "))
			case !yes:
				return errors.New("raising the feature level prevents downgrades to the previous version: pass --yes to confirm")
			}
			c.NameCluster(cmd.Context(), cmd.ErrOrStderr())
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
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm raising the feature level, which cannot be undone")
	return cmd
}

// describeLevel formats the cluster's feature level, and whether it can be raised.
func describeLevel(u *admin.Upgrade) string {
	switch {
	case u.Level == u.Newest:
		return fmt.Sprintf("%d, the highest that the members support", u.Level)
	case len(u.Waits) > 0:
		return fmt.Sprintf(
			"%d; level %d is blocked until all members support it: %s", u.Level, u.Newest,
			strings.Join(u.Waits, "; "))
	}
	return fmt.Sprintf(
		"%d; all members support level %d: run \"strata upgrade\"", u.Level, u.Newest)
}

// levelLine formats the feature level for "strata status", if the server reports one.
func levelLine(s *admin.Status) string {
	if s.Upgrade == nil {
		return ""
	}
	if !s.Ready && s.Upgrade.Level == 0 { // a new member has not learned the level yet
		return "level     unknown until this member is ready\n"
	}
	return fmt.Sprintf("level     %s\n", describeLevel(s.Upgrade))
}
