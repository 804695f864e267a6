package report

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// tolerancePercent is how much worse than the baseline a row may be before a comparison lists it.
const tolerancePercent = 5

// WriteComparison writes a plain-text table that compares the Strata samples of a run with its
// Baseline samples, which come from the given build of a commit.
func WriteComparison(w io.Writer, r *Run, commit, build string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Each ratio is the working tree (%s, %s) divided by %s (%s) in the same round.\n"+
		"Higher is better for throughput; lower is better for all other metrics.\n\n",
		r.Commit, r.origin().Build, commit, build)
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "workload\tmetric\t%s\tworking tree\tmedian ratio\trange\n", commit)
	var workloads []string
	for _, s := range r.Samples {
		if !slices.Contains(workloads, s.Row) {
			workloads = append(workloads, s.Row)
		}
	}
	for _, workload := range workloads {
		samples := slices.Concat(r.samplesOf(workload, Strata), r.samplesOf(workload, Baseline))
		for _, m := range metricLabels {
			if !slices.ContainsFunc(samples, func(s Sample) bool { return s.reportable(m.metric) }) {
				continue
			}
			ratio := "\t"
			if s, ok := summarize(ratios(r.byRound(workload, Strata, m.metric),
				r.byRound(workload, Baseline, m.metric))); ok {
				ratio = fmt.Sprintf("%.2f\t%.2f–%.2f", s.Median, s.Min, s.Max)
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", workload, m.label,
				r.cell(workload, Baseline, m.metric), r.cell(workload, Strata, m.metric), ratio)
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	r.writeRegressions(&b)
	if lines := r.failureLines(); len(lines) > 0 {
		fmt.Fprintf(&b, "\nFailures:\n%s\n", strings.Join(lines, "\n"))
	}
	for _, note := range r.Notes {
		fmt.Fprintf(&b, "\n%s\n", note)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// writeRegressions lists the rows of the results page whose median is worse than the baseline's by
// more than the tolerance.
func (r *Run) writeRegressions(b *strings.Builder) {
	var lines, workloads []string
	compared := 0
	for _, row := range slices.Concat(DefaultRows(), AdditionalRows()) {
		row.PeerWorkloads = nil // the baseline runs Strata's workload
		all := r.advantage(row, Baseline)
		s, ok := summarize(all)
		if !ok {
			continue
		}
		compared++
		if s.Median < 1-tolerancePercent/100.0 {
			lines = append(lines, fmt.Sprintf("  %s: %s\n", row.Title, formatRatios(all)))
			workloads = append(workloads, row.Workload)
		}
	}
	fmt.Fprintf(b, "\n%d of %d compared rows are more than %d%% worse.\n", len(lines), compared,
		tolerancePercent)
	if len(lines) > 0 {
		slices.Sort(workloads)
		fmt.Fprintf(b, "In this list, a ratio below 1 is worse for every metric.\n%s", strings.Join(lines, ""))
		fmt.Fprintf(b, "To tell a regression from noise, repeat them with -rounds 8 -only %s\n",
			strings.Join(slices.Compact(workloads), ","))
	}
}
