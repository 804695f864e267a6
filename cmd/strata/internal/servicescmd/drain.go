package servicescmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
	"github.com/strata-coord/strata/tiers"
)

func newServicesDrain(c *servicesCommand) *cobra.Command {
	var opts discovery.MarkOptions
	undo := false
	cmd := &cobra.Command{
		Use:        "drain NAME ID",
		Short:      "Stop sending new calls to an instance",
		SuggestFor: []string{"disable", "maintenance"},
		Long: `Drain an instance: it finishes its current calls and receives no new ones. The drain
lasts even if the instance's health changes or it restarts and registers again under the same ID.
"strata services drains NAME" lists the drains of a service.

The drain ends when you lift it with --undo, or when the leader has seen the instance unregistered
for an hour. Until then, it also applies to a new instance with the same ID, which defaults to the
address. With --force, only --undo ends the drain.

A service stores about 1,500 drains. If a new one does not fit, the command drops the oldest drains
of unregistered instances, except those made with --force. It fails if that frees too little space.

The command records a drain in two places: in a durable record that is replicated through Raft, and
as a flag in the instance's znode. Clients that use Curator or Finagle's ServerSet format see only
the flag, which is lost when the instance rewrites its znode.

The durable record of a drain requires a quorum. Without one, the command only sets the flag in the
instance's znode, and exits with 1: repeat it once the quorum is back.

Exit codes: 0, 3 if the instance is unknown, 1 if the change is not durable or for any other
failure.`,
		Example: `  strata services drain api 10.0.0.5:9090 --force --why "disk replacement"
  strata services drain api 10.0.0.5:9090 --undo`,
		Args: cli.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, id := args[0], args[1]
			state, done := discovery.Draining, "is draining: it receives no new calls"
			if undo {
				state, done = discovery.Passing,
					"is no longer drained: it receives calls if it is registered and healthy"
			}
			opts.By = os.Getenv("USER")
			return c.request(cmd, name, func(ctx context.Context, a discovery.Reader,
				dir string) error {
				result, err := discovery.MarkWith(ctx, a, dir, id, state, opts)
				switch {
				case errors.Is(err, tiers.ErrNoNode):
					hint := "use --force to drain it before it registers"
					if undo {
						hint = fmt.Sprintf(`"strata services drains %s" lists the drains`, name)
					}
					return cli.Fail(cmd, cli.ExitNotFound,
						fmt.Errorf("%s has no instance %s: %s", name, id, hint))
				case err != nil:
					return err
				case result.NotDurable != nil:
					return fmt.Errorf("%s %s, but the change is not durable, and a restart or health change of the instance can revert it: repeat the command once this is resolved: %w",
						id, done, result.NotDurable)
				case result.Forced:
					done += "\nThe drain ends only when you lift it with --undo."
				case !undo:
					done += "\nThe drain ends when you lift it with --undo, or after the instance has been unregistered for an hour. Add --force to keep it longer."
				}
				return cli.PrintText(cmd.OutOrStdout(), fmt.Sprintf("%s %s\n", id, done))
			})
		},
	}
	cmd.Flags().StringVar(&opts.Why, "why", "", "`REASON` for the drain, visible to all clients; empty gives none")
	cmd.Flags().BoolVar(&undo, "undo", false, "lift the drain, so that the instance receives calls again")
	cmd.Flags().BoolVar(&opts.Force, "force", false, "drain the ID even if it is not registered, and keep the drain until it is lifted")
	return cmd
}

func newServicesDrains(c *servicesCommand) *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use:   "drains NAME",
		Short: "List the drains of a service",
		Long: `List the instance IDs of a service that were drained with "strata services drain". A
drain outlives its instance's registration, so the list can include instances that are not currently
registered. The column FORCED shows whether a drain was made with --force, so that only --undo ends it.

Every client can read the stored drains, so if the service's ACL restricts reading, a drain stores
only a hash of the instance ID. The command finds the ID by hashing those of the registered
instances. If the drained instance is not registered, it lists the hash instead, which
"strata services drain --undo" accepts in place of the ID.`,
		Args: cli.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			name := cli.TrimSlash(args[0])
			return c.request(cmd, name, func(ctx context.Context, a discovery.Reader,
				dir string) error {
				s, err := discovery.GetSettings(ctx, a, dir)
				switch {
				case err != nil:
					return err
				case output == "json":
					return cli.PrintJSONLine(cmd.OutOrStdout(), servicejson.NewSettings(name, s))
				case len(s.Drains) == 0:
					cli.PrintError(cmd.ErrOrStderr(), fmt.Errorf("%s has no drains", name))
					return nil
				}
				rows := [][]string{{"ID", "SINCE", "FORCED", "BY", "WHY"}}
				for _, d := range s.Drains {
					rows = append(rows, []string{d.ID, cli.FormatAge(d.Since, time.Now()),
						fmt.Sprint(d.Forced), d.By, d.Why})
				}
				return cli.PrintTable(cmd.OutOrStdout(), rows)
			})
		},
	}
	cli.OutputFlag(cmd.Flags(), &output)
	return cmd
}

// request connects to the cluster, and calls the given function with a deadline and the znode path
// of the named service.
func (c *servicesCommand) request(
	cmd *cobra.Command, name string, do func(context.Context, discovery.Reader, string) error,
) error {
	dir, err := settings.ServiceDir(name)
	if err != nil {
		return err
	}
	return c.run(cmd, func(ctx context.Context, a discovery.Reader) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return do(ctx, a, dir)
	})
}
