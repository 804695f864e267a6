package datacmd

import (
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/api"
)

func NewLocks() *cobra.Command {
	client, output := &cli.AdminClient{}, ""
	cmd := &cobra.Command{
		Use:        "locks [TEXT]",
		Short:      "List locks with their holders and waiters",
		SuggestFor: []string{"mutex"},
		Long: `List the locks whose path contains TEXT, with their holders and waiters. Locks with the
longest wait come first. At most 100 locks are shown, each with up to 100 holders and 100 waiters.

If --admin points to a member or to an instance of a fleet, the command searches the whole tree, and
describes the clients of all members and agents as "strata sessions" does. If it points to an agent,
the command searches only below /locks, and describes only that agent's clients. To make an agent
search another subtree, pass its path with a trailing slash as TEXT, as in "strata locks /jobs/".

SINCE is the time since a client joined the lock's queue, also for a holder.

To free a lock whose holder is stuck, pass its session to "strata sessions end". A member then marks
the holder as ending until its lease has run out.

The list has the locks whose znode you may read, even if you may not read their ancestors. A znode
that anyone may read is hidden if its parent is, unless TEXT names it or an ancestor below that
parent. An agent also omits the locks that it may not read itself. The number of unreadable znodes
is printed on stderr.`,
		Example: "  strata locks\n  strata locks /locks/billing -o json",
		Args:    cli.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			query := url.Values{"like": args}
			var list api.LockList
			if err := client.Query(cmd.Context(), "/v1/locks", query, &list); err != nil {
				return err
			}
			if output == "json" {
				return cli.PrintJSON(cmd.OutOrStdout(), list)
			}
			return printLocks(cmd.OutOrStdout(), cmd.ErrOrStderr(), &list, query.Get("like"))
		},
	}
	client.Register(cmd.Flags())
	cli.OutputFlag(cmd.Flags(), &output)
	return cmd
}

func printLocks(stdout, stderr io.Writer, list *api.LockList, filter string) error {
	if list.Note != "" {
		fmt.Fprintln(stderr, "strata:", cli.Quote(list.Note))
	}
	if list.Coverage != nil && !list.Coverage.Complete() {
		for _, line := range list.Coverage.Lines() {
			fmt.Fprintln(stderr, "strata:", cli.Quote(line))
		}
	}
	if list.Hidden > 0 {
		fmt.Fprintf(stderr, "strata: %d hidden by ACLs\n", list.Hidden)
	}
	if omitted := list.Count - len(list.Locks); omitted > 0 {
		fmt.Fprintf(stderr, "strata: %d more locks: pass TEXT to narrow the list\n", omitted)
	}

	switch {
	case len(list.Locks) == 0 && filter != "":
		fmt.Fprintf(stderr, "strata: no lock's path contains %q: run \"strata locks\" to list all locks\n", filter)
		return nil
	case len(list.Locks) == 0:
		fmt.Fprintln(stderr, "strata: no locks found")
		return nil
	}

	now := time.Now()
	rows := [][]string{{"LOCK", "STATE", "SINCE", "NAME", "SESSION", "MEMBER", "CLIENT", "IDENTITY",
		"TAG", "AGENT"}}
	for _, l := range list.Locks {
		for i, c := range slices.Concat(l.Holders, l.Waiting) {
			state := "holds"
			if i >= len(l.Holders) {
				state = "waits"
			}
			if c.Reads {
				state += " (shared)"
			}
			if c.Ending {
				state += " (ending)"
			}
			rows = append(rows, []string{l.Path, state, cli.FormatAge(c.Since, now), c.Name,
				c.Session, c.Member, c.Client, strings.Join(c.Identities(), " "), c.Tag, c.Via()})
		}
	}
	if err := cli.PrintTable(stdout, rows); err != nil {
		return err
	}

	if list.Coverage != nil { // otherwise the server's release cannot end sessions
		fmt.Fprintln(stderr, `strata: to free a lock whose holder is stuck, run "strata sessions end SESSION"`)
	}
	return nil
}
