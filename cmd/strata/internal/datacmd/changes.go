package datacmd

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/tiers"
)

// printChanges implements "strata watch --after". It omits the empty commits that only advance the
// cursor.
func printChanges(
	ctx context.Context, t data.Tree, cmd *cobra.Command, path string, after tiers.Zxid, format string,
) error {
	for commit, err := range data.Changes(ctx, t, path, after) {
		if err == nil && len(commit.Changes)+commit.Hidden > 0 {
			err = printCommit(cmd.OutOrStdout(), &commit, format)
			cli.ReportHidden(cmd, commit.Hidden)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func printCommit(w io.Writer, commit *data.Commit, format string) error {
	if format == "text" {
		return cli.PrintText(w, commitText(commit))
	}
	znode := func(z *data.Znode) *api.Znode {
		if !z.Exists() {
			return nil
		}
		return api.NewZnode(z.Value, &z.Stat)
	}
	record := api.Commit{Zxid: commit.Zxid.String(), Changes: []api.Change{}, Hidden: commit.Hidden}
	for i := range commit.Changes {
		c := &commit.Changes[i]
		record.Changes = append(record.Changes, api.Change{Path: c.Path, Old: znode(&c.Old), New: znode(&c.New)})
	}
	return cli.PrintJSONLine(w, record)
}

// commitText formats each change like the event of a watch, and ends with the commit's cursor.
func commitText(commit *data.Commit) string {
	var text strings.Builder
	for i := range commit.Changes {
		c := &commit.Changes[i]
		event := data.Event{Kind: data.Deleted, Path: c.Path}
		if c.New.Exists() {
			event.Kind, event.Value, event.Stat = data.Present, c.New.Value, c.New.Stat
		}
		text.WriteString(eventText(&event))
	}
	return text.String() + "commit " + commit.Zxid.String() + "\n"
}
