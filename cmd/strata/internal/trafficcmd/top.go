package trafficcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
)

// topCommand holds the flags of "strata top".
type topCommand struct {
	admin       cli.AdminClient
	scope       scope
	last, every time.Duration
	rows        int
	output      string
}

func NewTop() *cobra.Command {
	c := &topCommand{}
	c.scope.admin = &c.admin
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show the busiest clients, paths and operations",
		Long: `Show the recent requests of all members, grouped by member, operation, path, client,
session, identity, tag and agent, busiest first. Each row has the request and error counts, the
bytes transferred, the p50, p95 and p99 latency, and the members and agents that received the
requests. Below the tables, the report names a session that sends a large share of the requests, and
lists inefficient access patterns. It suggests a "strata limit" command for each of these clients.

The report names any member that did not respond. It needs no quorum. If --admin points to an agent,
the report covers only that agent, and includes the reads that it serves from its cache.

On a terminal, the display refreshes until SIGINT. Otherwise, the report is printed once.`,
		Example: `  strata top
  strata top --last 1h --rows 20
  strata top --local --admin https://10.0.0.2:8080
  strata top -o json | jq '.clients[0]'`,
		Args: cli.Args(0, 0),
		RunE: c.run,
	}
	f := cmd.Flags()
	f.SortFlags = false
	c.admin.Register(f)
	cli.DurationVar(f, &c.last, "last", time.Minute, "report on the last `DURATION`, up to 1h")
	cli.DurationVar(f, &c.every, "every", 2*time.Second, "refresh the display every `DURATION`")
	f.IntVar(&c.rows, "rows", 5, "show `N` rows per table, at most 128")
	c.scope.register(f, "")
	cli.OutputFlag(f, &c.output)
	return cmd
}

func (c *topCommand) run(cmd *cobra.Command, _ []string) error {
	if err := cli.CheckOutput(c.output); err != nil {
		return err
	}
	if c.every < 100*time.Millisecond {
		return fmt.Errorf("--every %v: want 100ms or more", c.every)
	}
	if c.rows < 1 {
		return fmt.Errorf("--rows %d: want 1 or more", c.rows)
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	out := cmd.OutOrStdout()
	if c.output == "json" || !cli.IsTerminal(out) {
		return c.show(ctx, out, "")
	}
	tick := time.NewTicker(c.every)
	defer tick.Stop()
	for {
		// Move the cursor home and clear the screen.
		if err := c.show(ctx, out, "\x1b[H\x1b[J"); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// show prints one traffic report, preceded by the given terminal control sequence.
func (c *topCommand) show(ctx context.Context, out io.Writer, before string) error {
	query := url.Values{"last": {c.last.String()}, "rows": {strconv.Itoa(c.rows)}}
	report := trafficjson.Report{Report: new(book.Report)}
	err := c.scope.get(ctx, query, endpoint{"/v1/traffic/cluster", &report},
		endpoint{"/v1/traffic", &report}, &report.Coverage)
	if err != nil {
		return err
	}
	if c.output == "json" {
		return cli.PrintJSON(out, &report)
	}
	suggest := &limitSuggester{flags: c.admin.Flags, agentClients: report.AgentClients}
	busy := busySession(report.Report)
	if busy != nil || len(report.Advice) > 0 {
		// The server may not support limits. The report is useful without them.
		_ = c.admin.Get(ctx, "/v1/limits", &suggest.active)
	}
	if err := cli.PrintText(cli.Unescaped(out), before); err != nil {
		return err
	}
	sessionLimit := suggest.forSession(busy)
	for i := range report.Sessions { // show each client's own address instead of its agent's
		row := &report.Sessions[i]
		row.Client = cmp.Or(report.AgentClients[row.Name], row.Client)
	}
	text := trafficText(report.Report, coverageText(&report.Coverage, report.Notes...)+latencyNote)
	if busy != nil {
		text += busySessionText(report.Report, busy) + sessionLimit
	}
	return cli.PrintText(out, text+adviceText(report.Advice, report.At, suggest.forFinding))
}

// latencyNote explains what the latencies reported by a server include.
const latencyNote = "The p50, p95 and p99 latencies exclude the time before the server read a request.\n"
