// Package sessioncmd implements "strata sessions".
package sessioncmd

import (
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/api"
)

// filters lists the flags that are parameters of /v1/sessions.
var filters = []struct{ name, usage string }{
	{"client", "match clients at this `ADDRESS`: an IP address, IP:PORT or a network like 10.0.0.0/8"},
	{"agent", "match clients behind the agent or relay at this `ADDRESS`"},
	{"identity", "match clients with an identity that contains `TEXT`"},
	{"tag", "match clients whose tag contains `TEXT`"},
	{"member", "match sessions that the member with this `NAME` hosts"},
	{"path", "match sessions that own an ephemeral znode at or below `PATH`"},
}

// New returns the command "strata sessions".
func New() *cobra.Command {
	client, output, limit := &cli.AdminClient{}, "", 0
	cmd := &cobra.Command{
		Use:        "sessions [ID]",
		Short:      "List sessions with their clients and ephemeral znodes",
		SuggestFor: []string{"clients", "connections"},
		Long: `List the sessions of the whole cluster, sorted by ID. With an ID, show that session and
up to 10,000 of its ephemeral znodes. Paths that you may not read are counted, but not shown.

Members that do not respond are named on stderr. Their sessions are still listed if they have owned
an ephemeral znode, with the last known client and without a watch count.

For a client behind an agent, the member has verified only the AGENT column. The agent reports the
other columns, as of the client's last heartbeat. The watches of a Go application belong to no
session, and are not counted.`,
		Example: `  strata sessions --path /locks/billing
  strata sessions --client 10.0.3.7 -o json
  strata sessions 0x1000010000002`,
		Args: cli.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			query := url.Values{"id": args, "limit": {strconv.Itoa(limit)}}
			for _, f := range filters {
				if flag := cmd.Flags().Lookup(f.name); flag.Changed {
					query.Set(f.name, flag.Value.String())
				}
			}
			if query.Has("path") {
				query.Set("path", cli.TrimSlash(query.Get("path")))
			}
			var list api.SessionList
			if err := client.Query(cmd.Context(), "/v1/sessions", query, &list); err != nil {
				return err
			}
			if output == "json" {
				return cli.PrintJSON(cmd.OutOrStdout(), list)
			}
			return printSessions(cmd.OutOrStdout(), cmd.ErrOrStderr(), &list, len(args) > 0)
		},
	}
	for _, f := range filters {
		cmd.Flags().String(f.name, "", f.usage)
	}
	cmd.Flags().IntVar(&limit, "limit", api.DefaultSessions,
		fmt.Sprintf("list at most `N` sessions, up to %d", api.MaxSessions))
	client.Register(cmd.Flags())
	cli.OutputFlag(cmd.Flags(), &output)
	cmd.AddCommand(End())
	return cmd
}

// printSessions prints a table. If byID is set, the ephemeral znodes follow it.
func printSessions(stdout, stderr io.Writer, list *api.SessionList, byID bool) error {
	if !list.Coverage.Complete() {
		for _, line := range list.Coverage.Lines() {
			fmt.Fprintln(stderr, "strata:", cli.Quote(line))
		}
	}
	if len(list.Sessions) == 0 {
		fmt.Fprintln(stderr, "strata: no sessions found")
		return nil
	}
	rows := [][]string{{"SESSION", "CLIENT", "IDENTITY", "TAG", "MEMBER", "AGENT", "WATCHES",
		"TIMEOUT", "SILENT", "EPHEMERALS"}}
	for i := range list.Sessions {
		rows = append(rows, rowOf(&list.Sessions[i], byID))
	}
	if err := cli.PrintTable(stdout, rows); err != nil {
		return err
	}
	if omitted := list.Count - len(list.Sessions); omitted > 0 {
		fmt.Fprintf(stderr, "strata: %d more sessions: narrow the list with --client, --identity, --tag, --member or --path, or raise --limit\n", omitted)
	}
	if byID {
		return printEphemerals(stdout, &list.Sessions[0])
	}
	return nil
}

func rowOf(s *api.Session, byID bool) []string {
	watches, silent, ephemerals := "-", "-", strconv.Itoa(s.EphemeralCount)
	if s.Watches != nil {
		watches = strconv.Itoa(*s.Watches)
	}
	if s.SilentMS != nil {
		silent = formatMillis(*s.SilentMS)
	}
	if s.Ending {
		silent += " (ending)"
	}
	if !byID && len(s.Ephemerals) > 0 {
		ephemerals = s.Ephemerals[0]
		if s.EphemeralCount > 1 {
			ephemerals += fmt.Sprintf(" and %d more", s.EphemeralCount-1)
		}
	}
	return []string{s.ID, s.Client, strings.Join(s.Identities(), " "), s.Tag, s.Member, s.Via(),
		watches, formatMillis(s.TimeoutMS), silent, ephemerals}
}

func formatMillis(ms int64) string {
	return (time.Duration(ms) * time.Millisecond).Round(100 * time.Millisecond).String()
}

func printEphemerals(w io.Writer, s *api.Session) error {
	if s.EphemeralCount == 0 {
		return nil
	}
	var text strings.Builder
	text.WriteString("\nEphemeral znodes:\n")
	for _, path := range s.Ephemerals {
		fmt.Fprintf(&text, "  %s\n", cli.Quote(path))
	}
	if omitted := s.EphemeralCount - len(s.Ephemerals); omitted > 0 {
		fmt.Fprintf(&text, "  %d hidden by ACLs or beyond the limit\n", omitted)
	}
	return cli.PrintText(w, text.String())
}
