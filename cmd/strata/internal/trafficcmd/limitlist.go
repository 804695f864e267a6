package trafficcmd

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
	"github.com/strata-coord/strata/traffic"
)

func newLimitList(admin *cli.AdminClient) *cobra.Command {
	c := &limitCommand{admin: admin, scope: scope{admin: admin}}
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List rate limits and their throttled requests",
		Long: `List the cluster's rate limits, with the requests that the members have throttled since
each of them loaded the limit. The output names any member that did not respond. Agents throttle
their own clients, and report those requests only if --admin points to them.

With -o json, the field "cluster" of a limit has the statistics of all members. The other fields
have those of the member or agent that --admin points to.`,
		Args: cli.Args(0, 0),
		RunE: c.list,
	}
	c.flags = cmd.Flags()
	c.scope.register(c.flags, "")
	cli.OutputFlag(c.flags, &c.output)
	return cmd
}

func (c *limitCommand) list(cmd *cobra.Command, _ []string) error {
	if err := cli.CheckOutput(c.output); err != nil {
		return err
	}
	all := trafficjson.LimitList{Limits: []trafficjson.Limit{}}
	err := c.scope.get(cmd.Context(), nil, endpoint{"/v1/limits/cluster", &all},
		endpoint{"/v1/limits", &all.Limits}, &all.Coverage)
	if err != nil {
		return err
	}
	if c.output != "json" {
		return printLimits(cmd.OutOrStdout(), &all)
	}
	for i := range all.Limits {
		if usage := all.Limits[i].Cluster; usage != nil {
			usage.Coverage = all.Coverage
		}
	}
	return cli.PrintJSON(cmd.OutOrStdout(), all.Limits)
}

func printLimits(w io.Writer, all *trafficjson.LimitList) error {
	if len(all.Limits) == 0 {
		return cli.PrintText(w, "no rate limits are set\n")
	}
	rows := [][]string{{"SELECTOR", "RATE LIMIT", "EXPIRES", "THROTTLED", "MEAN DELAY", "BY MEMBER",
		"LAST CLIENT"}}
	for i := range all.Limits {
		l := &all.Limits[i]
		usage := api.ClusterLimitUsage{LimitUsage: l.LimitUsage}
		if l.Cluster != nil {
			usage = *l.Cluster
		}
		until, each := "", ""
		if !l.Until.IsZero() {
			until = l.Until.Local().Format(time.DateTime)
		}
		if usage.Held > 0 {
			each = (time.Duration(usage.HeldMS/usage.Held) * time.Millisecond).String()
		}
		rows = append(rows, []string{l.Name(), maximumsText(&l.Limit) + usageText(&l.Limit, &usage),
			until, strconv.FormatInt(usage.Held, 10), each, throttledByMember(&usage), usage.Latest})
	}
	if err := cli.PrintTable(w, rows); err != nil {
		return err
	}
	var notes []string
	if all.Coverage.Scope == clusterquery.ScopeCluster {
		notes = append(notes, "Requests that an agent throttles are counted only at that agent's own admin address.")
	}
	return cli.PrintText(w, "\n"+coverageText(&all.Coverage, notes...))
}

// usageText formats how many watches and sessions currently count against a limit.
func usageText(l *traffic.Limit, usage *api.ClusterLimitUsage) string {
	counts := strings.Join(formatCounts(l, usage.HasWatches, usage.HasSessions), ", ")
	switch {
	case counts == "":
		return ""
	case len(usage.Members) > 1:
		return " (now " + counts + " at the busiest member)"
	}
	return " (now " + counts + ")"
}

// throttledByMember formats the throttled requests of each member, if there are several members.
func throttledByMember(usage *api.ClusterLimitUsage) string {
	var counts []string
	for _, m := range usage.Members {
		if m.Held > 0 && len(usage.Members) > 1 {
			counts = append(counts, fmt.Sprintf("%s: %d", m.Member, m.Held))
		}
	}
	return strings.Join(counts, ", ")
}
