package clustercmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/admin"
)

func NewMembers() *cobra.Command {
	c := &cli.AdminClient{}
	output := ""
	cmd := &cobra.Command{
		Use:        "members",
		Short:      "List, remove, promote and demote members",
		SuggestFor: []string{"nodes", "peers", "cluster", "member"},
		Long: `List the members of the cluster with their role, gossip state, version, and
replication lag in log entries (BEHIND).

STATE is alive, dead (declared unreachable), stopped (shut down cleanly; "left" in JSON) or
unknown. A dead or stopped member still belongs to the cluster, and can be restarted.
"(quarantined)" marks a member whose replica differs from the majority: see "strata verify".

To add a member, start it with all members in --join. If the cluster's only member has no --join,
first restart it with the same list. To replace a member that has lost its disk, restart it with
--join and an empty data directory. The subcommands remove members and change which ones vote.`,
		Example: `  strata members
  strata members remove three      # after a permanent failure
  strata members demote two`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			list, err := c.Members(cmd.Context())
			if err != nil {
				return err
			}
			if output == "json" {
				return cli.PrintJSON(cmd.OutOrStdout(), list)
			}
			return printMembers(cmd.OutOrStdout(), list)
		},
	}
	c.Register(cmd.PersistentFlags())
	cli.OutputFlag(cmd.Flags(), &output)
	list := &cobra.Command{
		Use: "list", Short: "List the members", Args: cli.Args(0, 0), RunE: cmd.RunE,
		Long: `List the members of the cluster. This is the same as "strata members".`,
	}
	cli.OutputFlag(list.Flags(), &output)
	cmd.AddCommand(list)
	for _, x := range []struct{ change, done, short, long string }{
		{"remove", "removed", "Remove a member permanently", "Remove a member from the cluster permanently. It no longer counts toward the quorum, and cannot rejoin with the same data directory.\n\nThe command refuses to remove a running member (stop it first), or a voter without which too few voters would respond to form a quorum. --force skips both checks, but the current quorum must still commit the change."},
		{"promote", "promoted to voter", "Promote a replica to voter",
			"Promote a replica to voter. The promotion takes effect after the replica has caught up with the log, so that it does not delay commits.\n\nIf the member runs with --role replica, change that to --role voter too. Otherwise it does not regain its vote after \"strata prepare-stop --demote\" and a restart, or after the loss of its disk."},
		{"demote", "demoted to replica", "Demote a voter to replica",
			"Demote a voter to a non-voting replica. Unless --force is set, the command refuses if too few of the remaining voters respond to form a quorum. For a healthy voter, it also refuses if too few of them can write, for example because a disk is full."},
	} {
		force := false
		sub := &cobra.Command{
			Use: x.change + " NAME", Short: x.short, Long: x.long, Args: cli.Args(1, 1),
			RunE: func(cmd *cobra.Command, args []string) error {
				query := url.Values{"change": {x.change}}
				if force {
					query.Set("force", "true")
				}
				body, err := c.Do(cmd.Context(), http.MethodPost,
					"/v1/members/"+url.PathEscape(args[0]), query,
					http.Header{"Strata-Confirm": {"members"}}, nil)
				if err != nil {
					return err
				}
				c.NameCluster(cmd.Context(), cmd.ErrOrStderr()) // a refusal names it in its one line
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", args[0], x.done)
				if x.change == "promote" {
					fmt.Fprintf(cmd.ErrOrStderr(), "If %s runs with --role replica, change that to --role voter too, or it can return as a replica after a planned stop.\n", args[0])
				}
				return errors.Join(err, body.Close())
			},
		}
		if x.change != "promote" {
			sub.Flags().BoolVar(&force, "force", false,
				"skip the safety checks, at the risk of losing the quorum")
		}
		cmd.AddCommand(sub)
	}
	return cmd
}

func printMembers(w io.Writer, list []admin.MemberStatus) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NAME\tROLE\tSTATE\tBEHIND\tVERSION\tADDRESS")
	for _, m := range list {
		role, state, behind := cmp.Or(m.Role, "none"), m.State, "?"
		if m.Leader {
			role += " (leader)"
		}
		switch state {
		case "":
			state = "unknown"
		case "left": // gossip's term for a clean shutdown, unrelated to "strata leave"
			state = "stopped"
		}
		if m.Quarantined {
			state += " (quarantined)"
		}
		if m.Behind != nil {
			behind = fmt.Sprint(*m.Behind)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", m.Name, role, state, behind,
			cmp.Or(m.Version, "?"), m.Address)
	}
	return t.Flush()
}
