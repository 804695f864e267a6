package datacmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/tiers"
)

// NewShards returns the command "strata shards".
func NewShards() *cobra.Command {
	client, output := &cli.AdminClient{}, ""
	var below string
	cmd := &cobra.Command{
		Use:   "shards [PATH]",
		Short: "Show shard owners and pending moves",
		Long: `Show the primary and secondaries of each shard in the group at PATH, the group's instances,
the pending moves with their reasons, the copies that wait because instances have reached their
MaxCopies, and the errors of the instances' callbacks.

Without PATH, list the shard groups that you may read. If --admin points to a member, the list covers
the whole tree. It ends with the groups that have lost all instances, which are also named on stderr.
If --admin points to an agent, the list has only the running groups below /locks or --below, because
an agent must fetch a subtree to search it.`,
		Example: "  strata shards\n  strata shards /locks/users -o json",
		Args:    cli.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			if len(args) == 1 && (!tiers.ValidPath(args[0]) || args[0] == "/") {
				return fmt.Errorf("invalid group path %q: want a path like /locks/users; run "+
					`"strata shards" to list the groups`, args[0])
			}
			query := url.Values{"path": args}
			if below != "" && len(args) > 0 {
				return errors.New("--below lists groups: omit either it or PATH")
			} else if below != "" {
				query.Set("below", cli.TrimSlash(below))
			}
			var response struct {
				*api.ShardGroups
				*shard.Status
				Stale bool `json:"stale,omitempty"` // both responses have it
			}
			if err := client.Query(cmd.Context(), "/v1/shards", query, &response); err != nil {
				return err
			}
			if response.Stale {
				fmt.Fprintln(cmd.ErrOrStderr(), "strata: the server has no quorum or lags, so which shards are served is unknown: this is its last known state")
			}
			switch {
			case output == "json":
				return cli.PrintJSON(cmd.OutOrStdout(), response)
			case response.Status != nil:
				return printShards(cmd.OutOrStdout(), response.Status)
			case response.ShardGroups == nil || len(response.Groups) == 0:
				fmt.Fprintln(cmd.ErrOrStderr(), "strata: no shard groups found")
				return nil
			}
			for _, path := range response.Stopped {
				fmt.Fprintf(cmd.ErrOrStderr(), "strata: shard group %s has no running instance: start one, or retire the group by deleting its znodes\n", cli.Quote(path))
			}
			var text strings.Builder
			for _, path := range response.Groups {
				text.WriteString(cli.Quote(path) + "\n")
			}
			return cli.PrintText(cmd.OutOrStdout(), text.String())
		},
	}
	client.Register(cmd.Flags())
	cli.OutputFlag(cmd.Flags(), &output)
	cmd.Flags().StringVar(&below, "below", "", "list only the groups at or below this `PATH`")
	cmd.AddCommand(newShardsDrain())
	return cmd
}

func newShardsDrain() *cobra.Command {
	c, undo := &cli.ZnodeCommand{}, false
	cmd := c.Register(&cobra.Command{
		Use:   "drain PATH NAME",
		Short: "Move all shards away from an instance",
		Long: `Drain the instance NAME of the shard group at PATH: its shards move to other instances, and it
receives no new ones. The drain lasts until you lift it with --undo, even if the instance restarts.

The command returns once the cluster has stored the request. "strata shards PATH" lists the instance
as "drained" when its last shard has moved.`,
		Example: "  strata shards drain /locks/users users-3\n  strata shards drain /locks/users users-3 --undo",
		Args:    cli.Args(2, 2),
		RunE: c.Run(func(ctx context.Context, t data.Tree, cmd *cobra.Command, args []string) error {
			if err := shard.SetDrained(ctx, t, args[0], args[1], !undo); err != nil {
				return err
			}
			result := " is draining: its shards move to other instances\n"
			if undo {
				result = " is no longer drained\n"
			}
			return c.Print(cmd, map[string]any{"path": args[0], "name": args[1], "drained": !undo},
				cli.Quote(args[1])+result)
		}),
	})
	cmd.Flags().BoolVar(&undo, "undo", false, "lift the drain, so that the instance receives shards again")
	return cmd
}

// printShards prints the longest table first, so that the others stay on the screen.
func printShards(w io.Writer, s *shard.Status) error {
	routes := [][]string{{"SHARD", "PRIMARY", "TOKEN", "SECONDARIES"}}
	for _, r := range s.Routes {
		var names []string
		for _, e := range r.Secondaries {
			names = append(names, e.Name)
		}
		primary, token := "(none)", ""
		if r.Token != 0 {
			primary, token = r.Primary.Name, strconv.FormatInt(r.Token, 10)
		}
		routes = append(routes,
			[]string{strconv.Itoa(r.Shard), primary, token, strings.Join(names, ",")})
	}

	instances := [][]string{
		{"INSTANCE", "ADDRESS", "ZONE", "STATE", "WEIGHT", "PRIMARIES", "SECONDARIES"},
	}
	limited := slices.ContainsFunc(s.Instances,
		func(in shard.InstanceStatus) bool { return in.MaxCopies > 0 })
	if limited {
		instances[0] = append(instances[0], "MAX COPIES")
	}
	for _, in := range s.Instances {
		row := []string{in.Name, in.Addr, in.Zone, in.State,
			strconv.Itoa(in.Weight), strconv.Itoa(in.Primaries), strconv.Itoa(in.Secondaries)}
		if in.MaxCopies > 0 {
			row = append(row, strconv.Itoa(in.MaxCopies))
		} else if limited {
			row = append(row, "unlimited")
		}
		instances = append(instances, row)
	}

	moves := [][]string{{"MOVING", "ROLE", "FROM", "TO", "STEP", "REASON"}}
	for _, m := range s.Moves {
		moves = append(moves,
			[]string{strconv.Itoa(m.Shard), m.Role, m.From, m.To, m.Step, m.Reason})
	}

	failures := [][]string{{"FAILING", "INSTANCE", "CALLBACK", "ERROR"}}
	for _, e := range s.Errors {
		failures = append(failures, []string{strconv.Itoa(e.Shard), e.Instance, e.Callback, e.Message})
	}

	err := cli.PrintTable(w, routes)
	for _, table := range [][][]string{instances, moves, shortageTable(s.Shortages), failures} {
		if err == nil && len(table) > 1 {
			err = cmp.Or(cli.PrintText(w, "\n"), cli.PrintTable(w, table))
		}
	}
	return err
}

// shortageTable has one row for each reason and instance, because a group that lacks capacity can
// have thousands of shortages.
func shortageTable(shortages []shard.Shortage) [][]string {
	const maxListed = 10
	byCause := make(map[string][]string)
	for _, x := range shortages {
		cause := x.Reason
		if x.From != "" {
			cause += " of " + x.From
		}
		byCause[cause] = append(byCause[cause], strconv.Itoa(x.Shard))
	}
	table := [][]string{{"BLOCKED BY MAX COPIES", "SHARDS"}}
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		shards := byCause[cause]
		list := strings.Join(shards[:min(len(shards), maxListed)], ",")
		if more := len(shards) - maxListed; more > 0 {
			list += fmt.Sprintf(" and %d more", more)
		}
		table = append(table, []string{cause, list})
	}
	return table
}
