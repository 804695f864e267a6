package clustercmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/clusterconf"
)

// describeChangeLogs returns a line for each change log.
func describeChangeLogs(a *admin.RoutesAnswer) string {
	var text strings.Builder
	for _, l := range a.ChangeLogs {
		fmt.Fprintf(&text, "change log of %s: %s of %s", cli.Quote(l.Prefix), cli.FormatBytes(l.Bytes),
			cli.FormatBytes(l.Capacity))
		if l.Capacity < clusterconf.Lookup(a.Routes, l.Prefix).Changes {
			text.WriteString(" (all logs together get at most an eighth of the memory budget)")
		}
		text.WriteString("\n")
	}
	return text.String()
}

// warnOfRestartedLogs names the change logs whose cursors a route change invalidates.
func warnOfRestartedLogs(w io.Writer, before, after []coord.Route) error {
	var text strings.Builder
	for _, r := range after {
		was := clusterconf.Lookup(before, r.Prefix)
		continues := r.Changes > 0 && was.Changes > 0 && was.Prefix == r.Prefix
		if continues && !slices.Equal(clusterconf.Nested(before, r.Prefix), clusterconf.Nested(after, r.Prefix)) {
			fmt.Fprintf(&text, "warning: adding or removing a route below %s empties its change log, so its consumers must read the current state again\n",
				cli.Quote(r.Prefix))
		}
	}
	return cli.PrintText(w, text.String())
}
