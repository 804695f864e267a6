package servicescmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

func newServicesPolicy(c *servicesCommand) *cobra.Command {
	output := ""
	cmd := &cobra.Command{
		Use:   "policy NAME [fail-open|fail-closed]",
		Short: "Show or set whether callers of a service may get stale instances",
		Long: `Show or set the failure policy of a service. The policy decides whether callers keep
using instances that may be stale, because the sessions of the last ready ones expired or because
the cluster is unreachable.

  fail-open    Callers keep the last known instances as a last resort. This is the default.
  fail-closed  Callers get no instance rather than a stale one. Use it for a database primary.

You can set the fail-open or fail-closed policy before the service exists, and it stays set while
the service has no instances. Setting it requires a quorum, and write permission on the service's
znode or its nearest existing ancestor.`,
		Example: `  strata services policy db-primary fail-closed
  strata services policy db-primary`,
		Args: cli.Args(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			name, set := args[0], len(args) == 2
			if !set {
				name = cli.TrimSlash(name)
			}
			if set && args[1] != "fail-open" && args[1] != "fail-closed" {
				return fmt.Errorf("invalid policy %q: want fail-open or fail-closed", args[1])
			}
			return c.request(cmd, name, func(ctx context.Context, a discovery.Reader,
				dir string) error {
				var s discovery.Settings
				var err error
				if set {
					s.FailClosed = args[1] == "fail-closed"
					err = discovery.SetFailClosed(ctx, a, dir, s.FailClosed)
				} else {
					s, err = discovery.GetSettings(ctx, a, dir)
				}
				if err != nil {
					return err
				}
				policy := servicejson.NewSettings(name, s).Policy
				return cli.PrintAs(cmd.OutOrStdout(), output,
					map[string]string{"service": name, "policy": policy}, policy+"\n")
			})
		},
	}
	cli.OutputFlag(cmd.Flags(), &output)
	return cmd
}
