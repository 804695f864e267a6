package clustercmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/clusterconf"
)

// statisticsLimits is the note that explains why the list of clients affected by a route change may
// be incomplete.
const statisticsLimits = `
The traffic statistics cannot see:
  - requests from more than an hour ago, or from before a member's last start
  - most requests while a member samples, which it does above 1,000 requests per second
  - the paths of a multi after its first operation
  - the addresses of clients behind an agent, which appear under the agent's address
  - clients that rely on linearizable reads, on zxids, or on an exclusive create as a lock
`

// warnOfLowerZxids warns about each prefix that a planned move takes out of the eventual tier. The
// mzxids there are clock values, which exceed every zxid of the replicated tree.
func warnOfLowerZxids(w io.Writer, plan *admin.RoutesAnswer) error {
	for _, e := range plan.Effects {
		if plan.Move == nil || e.From != coord.TierEventual {
			continue
		}
		if _, err := fmt.Fprintf(w, "warning: after the move, restart every client that has a Curator TreeCache of znodes at or below %s: their mzxids decrease, so a running TreeCache ignores all later updates\n",
			e.Prefix); err != nil {
			return err
		}
	}
	return nil
}

// printMove describes a planned move of znodes to another tier, anything that prevents it, and
// the clients that it affects.
func printMove(w io.Writer, effects []admin.RouteEffect, m *coord.MovePlan) error {
	var b strings.Builder
	for _, e := range effects {
		fmt.Fprintf(&b, "%s: from the %s to the %s tier\n", e.Prefix, e.From, e.To)
	}
	fmt.Fprintf(&b, "moves %d znodes (%d ephemeral, owned by %d sessions) with %d bytes\n",
		m.Znodes, m.Ephemerals, m.Sessions, m.Bytes)
	if m.Discarded > 0 {
		fmt.Fprintf(&b, "deletes %d znodes that are hidden in the new tier\n", m.Discarded)
	}
	if len(m.DisabledRules) > 0 {
		fmt.Fprintf(&b, "\nThe eventual tier enforces no validation rules, so these stop applying to the moved paths:\n  - %s\n",
			strings.Join(m.DisabledRules, "\n  - "))
	}
	if len(m.Obstacles) > 0 {
		fmt.Fprintf(&b, "\nThe move is not possible:\n  - %s\n",
			strings.Join(m.Obstacles, "\n  - "))
	}
	if !slices.ContainsFunc(effects, func(e admin.RouteEffect) bool { return clusterconf.IsReplicated(e.From) }) {
		b.WriteString("Writes to these paths will need a quorum, as will the sessions that own ephemeral znodes there.\n")
		_, err := io.WriteString(w, b.String())
		return err
	}
	if len(m.Clients) == 0 {
		b.WriteString("\nNo recorded request needs the strong tier.\n")
	} else {
		b.WriteString("\nThe eventual tier rejects these recent operations, except sequential creates,\nwhose numbers it does not order across members:\n")
		if err := printAffected(&b, m.Clients); err != nil {
			return err
		}
	}
	b.WriteString(statisticsLimits)
	for _, gap := range m.Gaps {
		fmt.Fprintf(&b, "Note: %s.\n", gap)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func printAffected(w io.Writer, clients []coord.AffectedClient) error {
	cell := func(text string) string { // clients choose their tags and paths
		if quoted := strconv.Quote(text); quoted[1:len(quoted)-1] != text {
			return quoted
		}
		return cmp.Or(text, "-")
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "CLIENT\tIDENTITY\tTAG\tOPERATION\tPATH\tREQUESTS\tLAST")
	for _, c := range clients {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%d\t%s\n", cell(c.Client),
			cell(c.Identity), cell(c.Tag), c.Operation, cell(c.Path), c.Requests,
			c.Last.Local().Format(time.TimeOnly))
	}
	return table.Flush()
}
