package configcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
)

func newReleaseStatus() *cobra.Command {
	c := &configCommand{}
	return c.Register(&cobra.Command{
		Use:        "status [NAME]",
		Short:      "Show the status of a release",
		SuggestFor: []string{"show", "get"},
		Long: `Show when a release was applied, which values it changed, and whether they have
changed since. For an incomplete rollout, show which hosts have the new values, and the rollout's
event log. NAME defaults to the latest release.`,
		Args: cli.Args(0, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			if staged, ok, err := rolloutOf(ctx, t, args); err != nil {
				return err
			} else if ok {
				return c.showRollout(ctx, t, cmd.OutOrStdout(), &staged)
			}

			r, err := releaseOf(ctx, t, cmd, args)
			if err != nil {
				return err
			}
			differences, err := release.Compare(ctx, t, &r)
			if err != nil {
				return err
			}
			since := make(map[string]release.Difference)
			for _, d := range differences {
				since[d.Path] = d
			}

			if c.Output == "json" {
				type state struct {
					release.Changed
					Now int64 `json:"now"`
				}
				states := []state{}
				for _, x := range r.Changes {
					s := state{x, x.After}
					if d, ok := since[x.Path]; ok {
						s.Now = d.Is.Number
					}
					states = append(states, s)
				}
				return cli.PrintJSONLine(cmd.OutOrStdout(), struct {
					releaseRecord
					Changes []state `json:"changes"`
				}{recordOfRelease(&r), states})
			}

			text := statusOfRelease(&r, since)
			if staged, err := rollout.Get(ctx, t, r.Name); err == nil {
				text += stepsText(&staged)
			}
			return cli.PrintText(cmd.OutOrStdout(), text)
		}),
	})
}

// releaseOf returns the release named in args, or the latest. If there is none, it prints an error
// and returns an exit code.
func releaseOf(
	ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
) (r release.Record, err error) {
	if len(args) > 0 {
		r, err = release.Get(ctx, t, args[0])
	} else {
		var all []release.Record
		if all, err = release.Log(ctx, t); err == nil && len(all) > 0 {
			return all[0], nil
		} else if err == nil {
			err = release.ErrNoRelease
		}
	}
	if errors.Is(err, release.ErrNoRelease) {
		return r, cli.Fail(cmd, cli.ExitNotFound, err)
	}
	return r, err
}

func statusOfRelease(r *release.Record, since map[string]release.Difference) string {
	var text strings.Builder
	head := recordOfRelease(r)
	text.WriteString(releaseLine(&head))
	for _, x := range r.Changes {
		what := fmt.Sprintf("changed to version %d", x.After)
		switch {
		case x.Deleted:
			what = "deleted"
		case x.Created:
			what = "created"
		}
		fmt.Fprintf(&text, "  %s  %s", x.Path, what)
		if d, ok := since[x.Path]; ok {
			now := fmt.Sprintf("now at version %d", d.Is.Number)
			if d.Is.Number == release.None || d.Is.Deleted {
				now = "now deleted"
			}
			text.WriteString(", " + now)
			if who := authorText(&d.Is); who != "-" {
				text.WriteString(", by " + who)
			}
			if d.Is.Note != "" {
				text.WriteString(": " + oneLine(d.Is.Note))
			}
		}
		text.WriteString("\n")
	}
	return text.String()
}

func releaseLine(r *releaseRecord) string {
	line := r.Name + "  " + r.Time.Format(time.RFC3339)
	if r.Message != "" {
		line += "  " + oneLine(r.Message)
	}
	if !r.Applied {
		line += "  not released: " + oneLine(r.Why)
	}
	return line + "\n"
}

func newReleaseLog() *cobra.Command {
	c := &configCommand{}
	limit := 20
	cmd := c.Register(&cobra.Command{
		Use:        "log",
		Short:      "List releases, newest first",
		SuggestFor: []string{"list", "ls", "history"},
		Long: `List releases, newest first, with their name, time and message. A staged release that
has not reached all hosts is marked "not released", followed by the reason why its rollout is still
running, is paused or was rolled back.`,
		Args: cli.Args(0, 0),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, _ []string,
		) error {
			all, skipped, err := release.List(ctx, t)
			if err != nil {
				return err
			}
			if skipped > 0 {
				fmt.Fprintf(cmd.ErrOrStderr(),
					"strata: skipped %d malformed or unreadable release records\n", skipped)
			}

			records, err := unreleased(ctx, t)
			if err != nil {
				return err
			}
			for i := range all {
				records = append(records, recordOfRelease(&all[i]))
			}
			slices.SortStableFunc(records, func(a, b releaseRecord) int {
				return b.Time.Compare(*a.Time)
			})
			if limit > 0 {
				records = records[:min(limit, len(records))]
			}

			text := ""
			for i := range records {
				text += releaseLine(&records[i])
			}
			return c.Print(cmd, records, text)
		}),
	})
	cmd.Flags().IntVarP(&limit, "number", "n", limit, "show at most `N` releases; 0 shows all")
	return cmd
}

func newReleaseDiff() *cobra.Command {
	c := &configCommand{}
	return c.Register(&cobra.Command{
		Use:   "diff NAME",
		Short: "Show the changes of a release",
		Long: `Show the changes of a release as a unified diff. To preview a release file instead,
use "strata config release apply --dry-run".`,
		Args: cli.Args(1, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			if _, err := os.Stat(args[0]); err == nil && strings.Contains(args[0], ".") {
				return fmt.Errorf("%s is a file, not a release name: use \"strata config release apply --dry-run %s\"",
					args[0], args[0])
			}
			if _, err := release.Get(ctx, t, args[0]); errors.Is(err, release.ErrNoRelease) {
				if staged, ok, err := rolloutOf(ctx, t, args); err != nil {
					return err
				} else if ok {
					return c.printStagedDiff(ctx, cmd, t, &staged)
				}
			}
			r, err := releaseOf(ctx, t, cmd, args)
			if err != nil {
				return err
			}
			values, err := release.ValuesOf(ctx, t, &r)
			if err != nil {
				return err
			}
			return c.printDiff(cmd, r.Name, values, func(i int) string { return r.Changes[i].Path })
		}),
	})
}

// printStagedDiff prints the changes of a staged release that has not been promoted.
func (c *configCommand) printStagedDiff(
	ctx context.Context, cmd *cobra.Command, t data.Tree, r *rollout.Record,
) error {
	if r.State == rollout.Back {
		return cli.Fail(cmd, cli.ExitNotFound,
			fmt.Errorf("staged release %s was rolled back, and its values were discarded", r.Name))
	}
	values, err := rollout.ValuesOf(ctx, t, r)
	if err != nil {
		return err
	}
	return c.printDiff(cmd, r.Name, values, func(i int) string { return r.Changes[i].Path })
}

// printDiff prints the changes of a release. pathOf returns the path of each of the values.
func (c *configCommand) printDiff(
	cmd *cobra.Command, name string, values []release.Values, pathOf func(int) string,
) error {
	var text strings.Builder
	for i, v := range values {
		text.WriteString(diffText(pathOf(i), v.Was, v.Is, v.Existed, v.Exists))
	}
	return c.Print(cmd, map[string]string{"name": name, "diff": text.String()}, text.String())
}
