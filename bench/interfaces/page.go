package interfaces

import (
	"cmp"
	_ "embed" // for method.txt and notes.txt
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/strata-coord/strata/bench/discovery/driver/feature"
	"github.com/strata-coord/strata/bench/report"
)

const (
	pageName = "INTERFACES.md"
	// goal is the highest ratio of CPU time at which Strata meets its goal.
	goal = 0.5
	// overheadGoal is the highest ratio of Strata's CPU time to its own baseline that meets its goal.
	overheadGoal = 1.1
	// absent stands for a result that was not measured.
	absent = "–"
)

//go:embed method.txt
var method string

// notes describes what the profiles of some rows show. Each note is a Markdown list item that starts
// with its row's ID in backquotes, and may continue on indented lines.
//
//go:embed notes.txt
var notes string

var headings = map[feature.Interface]string{
	feature.Embedded: "Embedded Go", feature.Go: "Go client", feature.HTTP: "HTTP",
	feature.DNS: "DNS", feature.Commands: "Commands",
}

// line has the results of one row at one size.
type line struct {
	row   feature.Row
	size  int
	cells map[string]cell // by system; lacks the systems that were not measured
}

// cell is the result of one system, unless err is set.
type cell struct {
	feature.Result
	err error
}

func (c cell) progress() string {
	if c.err != nil {
		return "FAILED: " + c.err.Error()
	}
	return "CPU " + formatCPU(c.Result) + ", latency " + formatSeconds(c.Latency)
}

func (l line) name() string {
	if l.row.Unit == "" {
		return "`" + l.row.ID() + "`"
	}
	return fmt.Sprintf("`%s` with %s", l.row.ID(), l.formatSize())
}

func (l line) formatSize() string {
	switch {
	case l.row.Unit == "":
		return ""
	case l.size == 1:
		return "1 " + strings.TrimSuffix(l.row.Unit, "s")
	}
	return report.FormatNumber(float64(l.size)) + " " + l.row.Unit
}

func latency(r feature.Result) float64 { return r.Latency }

// ratio divides Strata's cost by the lowest cost of a peer. It is infinite if Strata has failed and a
// peer has not. ok is false if there is nothing to compare.
func (l line) ratio(cost func(feature.Result) float64) (ratio float64, ok bool) {
	best := math.Inf(1)
	for name, c := range l.cells {
		if name != feature.Strata && c.err == nil {
			best = min(best, cost(c.Result))
		}
	}
	strata, measured := l.cells[feature.Strata]
	switch {
	case !measured || math.IsInf(best, 1):
		return 0, false
	case strata.err != nil:
		return math.Inf(1), true
	}
	return cost(strata.Result) / best, true
}

// formatRatio marks a loss.
func (l line) formatRatio(cost func(feature.Result) float64) string {
	switch ratio, ok := l.ratio(cost); {
	case !ok:
		return absent
	case math.IsInf(ratio, 1):
		return "**loss**"
	case ratio > 1:
		return fmt.Sprintf("**%.2f× loss**", ratio)
	case ratio < 0.01:
		return "<0.01×"
	default:
		return fmt.Sprintf("%.2f×", ratio)
	}
}

// formatCPURatio compares Strata with its own baseline if the row has one, and otherwise with the
// best peer.
func (l line) formatCPURatio() string {
	c := l.cells[feature.Strata]
	if c.err != nil || c.Baseline == 0 {
		return l.formatRatio(feature.Result.CPU)
	}
	ratio := c.CPU() / c.Baseline
	text := fmt.Sprintf("%.2f× of %s", ratio, formatSeconds(c.Baseline))
	if ratio > overheadGoal {
		return "**" + text + "**"
	}
	return text
}

// formatGrowth compares Strata's CPU time with that in the line of the small size.
func (l line) formatGrowth(small line) string {
	a, b := small.cells[feature.Strata], l.cells[feature.Strata]
	if a.CPU() == 0 || b.CPU() == 0 { // failed or not measured
		return absent
	}
	return report.FormatNumber(b.CPU()/a.CPU()) + "×"
}

// formatEach formats the result of each system, in the order of systemNames.
func (l line) formatEach(format func(feature.Result) string) (texts []string) {
	for _, name := range systemNames {
		switch c, measured := l.cells[name]; {
		case !measured:
			texts = append(texts, absent)
		case c.err != nil:
			texts = append(texts, "failed")
		default:
			texts = append(texts, format(c.Result))
		}
	}
	return texts
}

// formatColumn joins the results of all systems. It is empty if none has a result.
func (l line) formatColumn(format func(feature.Result) string) string {
	texts := l.formatEach(format)
	if !slices.ContainsFunc(texts, func(s string) bool { return s != absent && s != "failed" }) {
		return ""
	}
	return strings.Join(texts, " / ")
}

func formatSeconds(s float64) string {
	if s < 1e-6 {
		return report.FormatMetric("ns", s*1e9)
	}
	return report.FormatMetric("seconds", s)
}

func formatCPU(r feature.Result) string {
	text := formatSeconds(r.CPU())
	if r.Samples > 1 {
		text += fmt.Sprintf(" ±%.0f%%", 100*r.Spread)
	}
	if r.Servers > 0 && r.Client > 0 {
		text += fmt.Sprintf(" (%.0f%%)", 100*r.Client/r.CPU())
	}
	if r.EventName != "" {
		text += ", " + report.FormatNumber(math.Round(r.Events*100)/100) + " " + r.EventName
	}
	return text
}

func formatTrips(r feature.Result) string {
	if !r.Counted {
		return absent
	}
	return report.FormatNumber(math.Round(r.Trips*10) / 10)
}

func formatBytes(r feature.Result) string {
	if !r.Counted {
		return absent
	}
	return report.FormatMetric("live", r.Bytes)
}

// parseNotes returns the items of a text in the format of notes, by row ID.
func parseNotes(text string) map[string]string {
	items := make(map[string]string)
	var id string
	for line := range strings.Lines(text) {
		if rest, starts := strings.CutPrefix(line, "- `"); starts {
			id, _, _ = strings.Cut(rest, "`")
		}
		items[id] += line
	}
	return items
}

// formatTables returns one table per interface, followed by the notes of its rows.
func formatTables(lines []line, notes map[string]string) string {
	var b strings.Builder
	var tableNotes string
	for i, l := range lines {
		if i == 0 || lines[i-1].row.Interface != l.row.Interface {
			fmt.Fprintf(&b, "\n## %s\n\n", headings[l.row.Interface])
			b.WriteString("| Operation | Size | Strata | etcd | Consul | CPU ratio | Growth | Latency | Latency ratio | Round trips | Traffic |\n")
			b.WriteString("|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n")
		}
		title, growth := fmt.Sprintf("`%s`: %s", l.row.ID(), l.row.Title), ""
		if i > 0 && lines[i-1].row.ID() == l.row.ID() {
			title, growth = "", l.formatGrowth(lines[i-1])
		} else {
			tableNotes += notes[l.row.ID()]
		}
		var latencies, latencyRatio string
		if !l.row.Has(feature.Idle) {
			latencies = l.formatColumn(func(r feature.Result) string { return formatSeconds(r.Latency) })
			latencyRatio = l.formatRatio(latency)
		}
		columns := slices.Concat([]string{title, l.formatSize()}, l.formatEach(formatCPU), []string{
			l.formatCPURatio(), growth, latencies, latencyRatio,
			l.formatColumn(formatTrips), l.formatColumn(formatBytes),
		})
		fmt.Fprintf(&b, "| %s |\n", strings.Join(columns, " | "))

		if last := i == len(lines)-1 || lines[i+1].row.Interface != l.row.Interface; last && tableNotes != "" {
			b.WriteString("\nWhat the profiles show:\n\n" + tableNotes)
			tableNotes = ""
		}
	}
	return b.String()
}

// formatSummary counts the results, and names the worst losses.
func formatSummary(lines []line) string {
	var compared, met, slower int
	var losses []line
	for _, l := range lines {
		ratio, ok := l.ratio(feature.Result.CPU)
		if !ok {
			continue
		}
		compared++
		if ratio <= goal {
			met++
		} else if ratio > 1 {
			losses = append(losses, l)
		}
		if ratio, _ := l.ratio(latency); ratio > 1 && !l.row.Has(feature.Idle) {
			slower++
		}
	}
	if compared == 0 {
		return "No result has a peer to compare with.\n"
	}
	text := fmt.Sprintf("In %d comparisons, Strata needs at most half of the best peer's CPU time in %d, and more than that peer in %d.\nIts latency is higher than the best peer's in %d.\n",
		compared, met, len(losses), slower)

	slices.SortStableFunc(losses, func(a, b line) int {
		x, _ := a.ratio(feature.Result.CPU)
		y, _ := b.ratio(feature.Result.CPU)
		return cmp.Compare(y, x)
	})
	var worst []string
	for _, l := range losses[:min(3, len(losses))] {
		worst = append(worst, l.name())
	}
	if len(worst) > 0 {
		text += "The worst CPU ratios: " + strings.Join(worst, "; ") + ".\n"
	}
	return text
}

// failures describes each failed measurement in one line of Markdown.
func failures(lines []line) (texts []string) {
	for _, l := range lines {
		for _, name := range systemNames {
			if err := l.cells[name].err; err != nil {
				reason := strings.Join(strings.Fields(strings.ReplaceAll(err.Error(), "`", "'")), " ")
				texts = append(texts, fmt.Sprintf("- %s, %s: `%.400s`\n", l.name(), name, reason))
			}
		}
	}
	return texts
}

func formatResults(lines []line, notes map[string]string) string {
	text := formatSummary(lines) + formatTables(lines, notes)
	if failed := failures(lines); len(failed) > 0 {
		text += "\n## Failures\n\n" + strings.Join(failed, "")
	}
	return text
}

func formatPage(origin string, lines []line) string {
	return fmt.Sprintf(`# Cost of each interface

<!-- Generated by bench/run interfaces. Edit the notes and the method in bench/interfaces/notes.txt and method.txt. -->

The columns Strata, etcd and Consul show the CPU time of one operation, the spread of its samples, and the client's share in
parentheses. Columns with three values have the same order. A ratio divides Strata's result by the best peer's, so
**a ratio above 1 is a loss**. A ratio such as "1.05× of 1 ms" divides by Strata's own baseline instead, and is bold above 1.10.
Growth divides Strata's CPU time at the large size by that at the small size. See the [method](#method).

%s

%s
%s`, origin, formatResults(lines, parseNotes(notes)), method)
}
