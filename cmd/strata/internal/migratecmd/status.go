package migratecmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/internal/migration"
)

func printStatus(cmd *cobra.Command, c *cutover.Coordinator) error {
	rows := [][]string{{"SERVER", "SYSTEM", "GENERATION", "STATE", "MIGRATION"}}
	var failures []string
	results := c.Status(cmd.Context())
	for _, r := range results {
		if r.Err != nil {
			rows = append(rows, []string{r.Name, "-", "-", "unreachable", "-"})
			failures = append(failures, fmt.Sprintf("%s: %v", r.Name, r.Err))
			continue
		}
		state, reasons := describeState(r.Response)
		for _, reason := range reasons {
			failures = append(failures, r.Name+": "+reason)
		}
		rows = append(rows, []string{
			r.Name, string(r.Record.Plan.System), strconv.FormatUint(r.Record.Generation, 10), state,
			describeProgress(r.Response),
		})
	}
	if err := cli.PrintTable(cmd.OutOrStdout(), rows); err != nil || len(failures) == 0 {
		return err
	}
	if unfinished := c.DescribeUnfinished(results); unfinished != "" {
		failures = slices.Insert(failures, 0, unfinished)
	}
	return errors.New(strings.Join(failures, "; "))
}

// describeState returns what was observed on a server, and the failures among the observations.
func describeState(r *cutover.Response) (state string, failures []string) {
	o := r.Observed
	state = string(o.State)
	if startError := cmp.Or(r.StartError, o.StartError); startError != "" {
		state, failures = state+", failed to start", append(failures, "failed to start: "+startError)
	} else if !o.Serves() {
		failures = append(failures, state+": "+o.Detail)
	}
	if r.StopError != "" {
		state, failures = state+", failed to stop", append(failures, "failed to stop: "+r.StopError)
	}
	return state, failures
}

// describeProgress returns the stage of the migration on a server.
func describeProgress(r *cutover.Response) string {
	switch {
	case r.Record.Tentative && r.Record.Promised == 0 && !r.Observed.Serves():
		return "switch in progress, waiting for " + string(r.Record.Plan.System) + " to serve"
	case r.Record.Accepted != nil:
		return "switch in progress, ready to start " + string(r.Record.Accepted.System)
	case r.Record.Promised != 0:
		return "switch in progress"
	case isFinalized(r):
		return "finalized"
	case r.Observed.Phase != "":
		return r.Observed.Phase
	}
	return "-"
}

func isFinalized(r *cutover.Response) bool {
	return r.Record.Plan.System == cutover.Strata && r.Observed.Serves() &&
		r.Observed.Phase == string(migration.None)
}
