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

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
)

func NewMembers() *cobra.Command {
	c := &cli.AdminClient{}
	output := ""
	cmd := &cobra.Command{
		Use:        "members",
		Short:      "List the members, or change one",
		SuggestFor: []string{"nodes", "peers", "cluster", "member"},
		Long: `List the members of the cluster: their roles, the leader, what gossip knows of each, and how many
log entries each is behind.

New members join by themselves: start them with --join. To replace a member that has lost its
disk, start it again with --join and an empty directory. The commands below remove members, and
give or take votes.`,
		Example: `  strata members
  strata members remove three      # it is gone for good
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
	for _, x := range []struct{ change, done, short, long string }{
		{"remove", "removed", "Take a member out, for good", "Take a member out of the cluster, " +
			"for good: it counts towards the majority no more, and does not come back with that " +
			"directory.\n\nA live member is refused (stop it first), and so is a voter without " +
			"whom no majority of the others answers. --force does\n" +
			"either all the same, as long as the majority there is now agrees."},
		{"promote", "has a vote", "Give a member a vote, once it has caught up",
			"Give a member a vote. It gets it when it has caught up, so that the cluster never " +
				"waits for it."},
		{"demote", "has no vote any more", "Take a member's vote",
			"Take a member's vote; it stays as a replica. A voter without whom no majority of the " +
				"others answers keeps it, without --force."},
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
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", args[0], x.done)
				return errors.Join(err, body.Close())
			},
		}
		if x.change != "promote" {
			sub.Flags().BoolVar(&force, "force", false, "also if that is not safe")
		}
		cmd.AddCommand(sub)
	}
	return cmd
}

func printMembers(w io.Writer, list []admin.MemberStatus) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NAME\tROLE\tSTATE\tBEHIND\tVERSION\tADDRESS")
	for _, m := range list {
		role, state, behind := m.Role, m.State, "?"
		if role == "" {
			role = "none"
		}
		if m.Leader {
			role += " (leader)"
		}
		if state == "" {
			state = "unknown"
		}
		if m.Behind != nil {
			behind = fmt.Sprint(*m.Behind)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", m.Name, role, state, behind,
			cmp.Or(m.Version, "?"), m.Address)
	}
	return t.Flush()
}
