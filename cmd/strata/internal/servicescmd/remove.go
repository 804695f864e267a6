package servicescmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

func newServicesRemove(c *servicesCommand) *cobra.Command {
	return &cobra.Command{
		Use:        "remove NAME [ID]",
		SuggestFor: []string{"delete", "deregister", "unregister"},
		Short:      "Remove a dead service or instance",
		Long: `Make all callers stop using a dead instance. When the sessions of a service's last
ready instances expire, callers keep using those instances as a last resort. Use this command if you
know that one is really dead.

Without an ID, remove the whole service: its dead instances, its znode, and the settings made with
"strata services policy" and "strata services drain".

The command removes only instances that have lost their registration but that callers still use. It
fails if the instance is still registered or, without an ID, if the service has a registered
instance or a service below it, such as NAME/v2. To take a registered instance out of use, stop it
or run "strata services drain".

Exit codes: 0, 3 if there is nothing to remove, 1 for any other failure.`,
		Example: `  strata services remove api 10.0.0.5:9090
  strata services remove old-api`,
		Args: cli.Args(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, id, subject := args[0], "", "service "+args[0]
			if len(args) == 2 {
				if id = args[1]; id == "" {
					return errors.New("the ID is empty: omit it to remove the whole service")
				}
				subject = fmt.Sprintf("instance %s of %s", id, name)
			}
			return c.request(cmd, name, func(ctx context.Context, a discovery.Reader,
				dir string) error {
				switch err := discovery.Remove(ctx, a, dir, id); {
				case errors.Is(err, tiers.ErrNoNode):
					return cli.Fail(cmd, cli.ExitNotFound, fmt.Errorf("%s does not exist", subject))
				case errors.Is(err, tiers.ErrNotEmpty) && id == "":
					return fmt.Errorf("%s still has registered instances or nested services: stop them first", subject)
				case errors.Is(err, tiers.ErrNotEmpty):
					return fmt.Errorf("%s is still registered: stop or drain it", subject)
				case err != nil:
					return err
				}
				return cli.PrintText(cmd.OutOrStdout(), "removed "+subject+"\n")
			})
		},
	}
}
