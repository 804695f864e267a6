package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/api/divergence"
)

// NewVerify returns the command "strata verify".
func NewVerify() *cobra.Command {
	c, limit, output := &cli.AdminClient{}, 0, ""
	cmd := &cobra.Command{
		Use:        "verify",
		Short:      "Compare the members' replicas",
		SuggestFor: []string{"compare", "checksum", "hashkv"},
		Long: `Compare the replicated trees of all members at one log index, and list the paths that
differ. The command changes nothing, needs no quorum, and does not pause writes. It also works on a
quarantined member. Paths on eventual routes are not compared.

Each path is listed with its most significant difference: "missing" on some members, "data", "acl"
or "stat". Paths are listed in that order and regardless of their ACLs, so the command requires the
same role as a backup.

The exit code is 0 if all members are identical, and 3 if any differ or are quarantined. Otherwise
it is 1 if a member could not be compared, for example because it is down.`,
		Example: `  strata verify
  strata verify --limit 10000 -o json > differences.json`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.CheckOutput(output); err != nil {
				return err
			}
			if limit < 1 || limit > divergence.MaxPaths {
				return fmt.Errorf("--limit %d: want a number from 1 to %d", limit, divergence.MaxPaths)
			}
			query := url.Values{"limit": {strconv.Itoa(limit)}}
			body, err := c.Do(cmd.Context(), http.MethodGet, "/v1/verify", query, nil, nil)
			if err != nil {
				return err
			}
			var report divergence.Report
			if err := cli.DecodeResponse(body, "/v1/verify", &report); err != nil {
				return err
			}
			if output == "json" {
				err = cli.PrintJSON(cmd.OutOrStdout(), &report)
			} else {
				err = printComparison(cmd.OutOrStdout(), &report)
			}
			if err != nil {
				return err
			}
			return comparisonErr(&report)
		},
	}
	c.Register(cmd.Flags())
	cli.OutputFlag(cmd.Flags(), &output)
	cmd.Flags().IntVar(&limit, "limit", divergence.DefaultPaths, "list at most `N` paths")
	return cmd
}

// comparisonErr returns the error that sets the exit code for a report.
func comparisonErr(r *divergence.Report) error {
	if r.Differs() {
		return cli.ExitUnhealthy
	}
	var skipped []string
	for _, m := range r.Members {
		if m.Error != "" {
			skipped = append(skipped, cli.Quote(m.Name))
		}
	}
	if len(skipped) > 0 {
		return fmt.Errorf("the comparison is incomplete: could not compare %s",
			strings.Join(skipped, ", "))
	}
	return nil
}

func printComparison(w io.Writer, r *divergence.Report) error {
	members, compared := [][]string{{"MEMBER", "ROLE", "CHECKSUM", "RESULT"}}, 0
	for _, m := range r.Members {
		role := "replica"
		if m.Voter {
			role = "voter"
		}
		if m.Error == "" {
			compared++
		}
		members = append(members, []string{m.Name, role, m.Checksum, memberResult(m)})
	}
	err := cli.PrintTable(w, members)
	if len(r.Paths) > 0 {
		err = errors.Join(err, cli.PrintText(w, "\n"), cli.PrintTable(w, pathRows(r.Paths)))
	}
	summary := fmt.Sprintf("\ncompared %d of %d members at log index %d\n",
		compared, len(r.Members), r.Index)
	if r.TotalPaths > 0 {
		summary += fmt.Sprintf("paths that differ: %d\n", r.TotalPaths)
	}
	if r.TotalPaths > len(r.Paths) {
		summary += fmt.Sprintf("only the first %d are listed: raise --limit\n", len(r.Paths))
	}
	for _, name := range r.Other {
		summary += "other state that differs: " + cli.Quote(name) + otherStateHint(name) + "\n"
	}
	switch {
	case r.Differs():
		summary += `for the repair, see "Diverged members" in docs/troubleshooting.md` + "\n"
	case compared > 1:
		summary += "no differences found\n"
	}
	return errors.Join(err, cli.PrintText(w, summary))
}

// otherStateHint explains an element of Report.Other.
func otherStateHint(name string) string {
	switch name {
	case "sessions":
		return " (the live sessions, or the number of closed ones)"
	case "metadata":
		return " (the zxid or time of the last write, or the cluster's settings, feature level, secret or member records)"
	}
	return ""
}

func memberResult(m divergence.Member) string {
	result := "not confirmed by a majority"
	switch {
	case m.Error != "":
		result = "not compared: " + m.Error
	case m.Majority:
		result = "matches the majority"
	}
	if m.Quarantined {
		return "quarantined; " + result
	}
	return result
}

// pathRows returns a table with one row for each variant of each path. The path is the last column,
// so that a long path does not widen the other rows.
func pathRows(paths []divergence.Path) [][]string {
	rows := [][]string{{"DIFFERENCE", "MEMBERS", "ZNODE", "PATH"}}
	for _, p := range paths {
		for _, v := range p.Variants {
			znode := "does not exist"
			if v.Exists {
				znode = fmt.Sprintf("version %d, mzxid %s, %s", v.Version, v.Mzxid,
					cli.FormatBytes(int64(v.Size)))
			}
			rows = append(rows, []string{p.Kind, strings.Join(v.Members, ","), znode, p.Path})
		}
	}
	return rows
}

// checksumLine formats the result of the continuous comparison for "strata status". Agents report
// none.
func checksumLine(c *divergence.Status) string {
	if c == nil {
		return ""
	}
	text := "not yet compared with a majority of the voters"
	switch c.State {
	case divergence.OK:
		text = fmt.Sprintf("matches the majority at log index %d", c.Index)
	case divergence.Conflict:
		text = fmt.Sprintf("conflict without a majority at log index %d", c.Index)
	case divergence.Diverged:
		text = fmt.Sprintf("diverged from the majority at log index %d", c.Index)
	}
	return "checksum  " + text + "\n"
}
