package datacmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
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
	cmd := &cobra.Command{
		Use:   "shards [PATH]",
		Short: "Show shard owners and pending moves",
		Long: `Show the primary and secondaries of each shard in the group at PATH, the group's instances,
the pending moves with their reasons, and the errors of the instances' callbacks.

Without PATH, list the shard groups that have running instances. If --admin points to a member, the
list covers the whole tree. If it points to an agent, the list covers only /locks, because an agent
must fetch a subtree to search it.`,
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
			body, err := client.Do(cmd.Context(), http.MethodGet, "/v1/shards",
				url.Values{"path": args}, nil, nil)
			if err != nil {
				return err
			}
			var response struct {
				*api.ShardGroups
				*shard.Status
			}
			if err := cli.DecodeResponse(body, "/v1/shards", &response); err != nil {
				return err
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
			var text strings.Builder
			for _, path := range response.Groups {
				text.WriteString(cli.Quote(path) + "\n")
			}
			return cli.PrintText(cmd.OutOrStdout(), text.String())
		},
	}
	client.Register(cmd.Flags())
	cli.OutputFlag(cmd.Flags(), &output)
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
			if c.Output == "json" {
				return cli.PrintJSONLine(cmd.OutOrStdout(),
					map[string]any{"path": args[0], "name": args[1], "drained": !undo})
			}
			result := " is draining: its shards move to other instances\n"
			if undo {
				result = " is no longer drained\n"
			}
			return cli.PrintText(cmd.OutOrStdout(), cli.Quote(args[1])+result)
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
	for _, in := range s.Instances {
		instances = append(instances, []string{in.Name, in.Addr, in.Zone, in.State,
			strconv.Itoa(in.Weight), strconv.Itoa(in.Primaries), strconv.Itoa(in.Secondaries)})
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
	for _, table := range [][][]string{instances, moves, failures} {
		if err == nil && len(table) > 1 {
			err = cmp.Or(cli.PrintText(w, "\n"), cli.PrintTable(w, table))
		}
	}
	return err
}
