package availability

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const pageName = "AVAILABILITY.md"

// These margins allow for variation between runs.
const (
	shareMarginPoints = 2
	timeMarginMillis  = 500
	timeMarginPercent = 25
)

const legend = `
## How to read the results

Each trial covers the fault and the following %.0f s.

- **Writes** and **reads** are the shares of requests that succeeded within %.0f s, including retries.
  Reads are linearizable in Strata and etcd. ZooKeeper reads local state, which may be stale.
- **Pause** is the longest time in which no client had a write acknowledged. A write is due every %.1f s.
- **Elections** is the increase of the Raft term or ZooKeeper's epoch. Only the term includes failed elections.
- **Lost** counts the expired sessions of %d live holders, and their locks and registrations that any listing omitted.
- **Recovered** means that, within another %.0f s, every member served requests and every holder had reconnected.
- **Rejoin** is the time from the restart of a member that missed registrations until it listed them all.

Strata **loses** a row to another system in any of these cases:

- Its share of writes or of reads is more than %d percentage points lower.
- Its pause or rejoin time is longer by more than both %d ms and %d%%.
- It loses more sessions, more locks or more registrations.
- Only the other system recovers, or only the other system completes the trial.

Elections do not count, because the other values show their effect on clients.
`

// table holds results by system, and then by fault.
type table map[string]map[string]result

func isSlower(ourMillis, theirMillis int64) bool {
	return ourMillis-theirMillis > max(timeMarginMillis, theirMillis*timeMarginPercent/100)
}

// deficits returns the criteria by which ours loses to theirs.
func deficits(ours, theirs result) []string {
	if ours.Failed {
		return []string{"trial failed"}
	}
	reasons := deployDeficits(ours.Services, theirs.Services)
	check := func(reason string, loses bool) {
		if loses {
			reasons = append(reasons, reason)
		}
	}
	check("writes", theirs.Writes.percent()-ours.Writes.percent() > shareMarginPoints)
	check("reads", theirs.Reads.percent()-ours.Reads.percent() > shareMarginPoints)
	check("pause", isSlower(ours.PauseMillis, theirs.PauseMillis))
	check("rejoin", isSlower(ours.RejoinMillis, theirs.RejoinMillis))
	check("sessions", ours.LostSessions.N > theirs.LostSessions.N)
	check("locks", ours.LostLocks.N > theirs.LostLocks.N)
	check("registrations", ours.LostRegistrations.N > theirs.LostRegistrations.N)
	check("recovery", theirs.Recovered && !ours.Recovered)
	return reasons
}

// compare returns Strata's deficits against peer. If a result is missing, ok is false.
func (t table) compare(f fault, peer string) (reasons []string, ok bool) {
	ours, haveOurs := t[strata][f.name]
	theirs, haveTheirs := t[peer][f.name]
	if !haveOurs || !haveTheirs || theirs.Failed {
		return nil, false
	}
	return deficits(ours, theirs), true
}

func (t table) verdict(f fault, peer string) string {
	switch reasons, ok := t.compare(f, peer); {
	case !f.appliesTo(peer):
		return "not applicable"
	case !ok:
		return "not compared"
	case len(reasons) > 0:
		return "**loses** (" + strings.Join(reasons, ", ") + ")"
	}
	return "ok"
}

func (t table) summary(peer string) string {
	var lost, compared int
	for _, f := range faults {
		reasons, ok := t.compare(f, peer)
		if ok {
			compared++
		}
		if len(reasons) > 0 {
			lost++
		}
	}
	if compared == 0 {
		return fmt.Sprintf("No row has results of both Strata and %s.", titles[peer])
	}
	return fmt.Sprintf("Strata loses %d of %d compared rows to %s.", lost, compared, titles[peer])
}

func (t table) page() string {
	var b strings.Builder
	b.WriteString("# Availability results\n\n`bench/run availability` generated this page.\n" +
		"[Benchmarks](../docs/benchmarks.md#availability) describes the method.\n")
	fmt.Fprintf(&b, "\n## Summary\n\n%s\n%s\n\n", t.summary(zookeeper), t.summary(etcd))
	b.WriteString("| Row | Fault | Duration | Strata vs ZooKeeper | Strata vs etcd |\n|---|---|--:|---|---|\n")
	for _, f := range faults {
		fmt.Fprintf(&b, "| `%s` | %s | %.0f s | %s | %s |\n", f.name, f.description,
			f.length().Seconds(), t.verdict(f, zookeeper), t.verdict(f, etcd))
	}
	fmt.Fprintf(&b, legend, recovery.Seconds(), requestDeadline.Seconds(),
		requestPeriod.Seconds()/writerCount, holderCount, settleLimit.Seconds(),
		shareMarginPoints, timeMarginMillis, timeMarginPercent)
	b.WriteString("\n## Measurements\n\n")
	t.writeResults(&b, false)
	fmt.Fprintf(&b, deployLegend, requestDeadline.Seconds(), recovery.Seconds(),
		gapTolerance.Seconds(), maxConvergence.Seconds())
	t.writeResults(&b, true)
	b.WriteString("\n## Runs\n\nA stall is a time in which the machine did not schedule the benchmark, which forwards all packets.\n\n" +
		"| Version | Date | Machine | Concurrent rows | Rows | Longest stall |\n|---|---|---|--:|--:|--:|\n")
	for _, system := range systemNames {
		writeRuns(&b, t[system])
	}
	return b.String()
}

// tableFormat returns the header and the formatter for the rolling deploys or for the other rows.
func tableFormat(deploy bool) (header string, format func(system string, r result) string) {
	if deploy {
		return deployHeader, deployLines
	}
	return measurementHeader, measurementLine
}

func (t table) writeResults(b *strings.Builder, deploy bool) {
	header, format := tableFormat(deploy)
	b.WriteString(header)
	for _, f := range faults {
		for _, system := range systemNames {
			if r, ok := t[system][f.name]; ok && f.deploy == deploy {
				b.WriteString(format(system, r))
			}
		}
	}
}

const measurementHeader = "| Row | System | Writes | Reads | Pause | Elections | Lost sessions | Lost locks | Lost registrations | Recovered |\n" +
	"|---|---|--:|--:|--:|--:|--:|--:|--:|---|\n"

func measurementLine(system string, r result) string {
	if r.Failed {
		return fmt.Sprintf("| `%s` | %s | | | | | | | | **trial failed** |\n", r.Fault, titles[system])
	}
	recovered := "**no**"
	if r.Recovered {
		recovered = "yes"
	}
	if r.RejoinMillis > 0 {
		recovered += fmt.Sprintf(" (rejoin: %.1f s)", float64(r.RejoinMillis)/1000)
	}
	return fmt.Sprintf("| `%s` | %s | %.1f%% | %.1f%% | %.2f s | %d | %d | %d | %d | %s |\n",
		r.Fault, titles[system], r.Writes.percent(), r.Reads.percent(), float64(r.PauseMillis)/1000,
		r.Elections, r.LostSessions.N, r.LostLocks.N, r.LostRegistrations.N, recovered)
}

// writeRuns writes one line for each set of conditions under which results were measured.
func writeRuns(b *strings.Builder, results map[string]result) {
	stalls := make(map[string][]int64)
	for _, r := range results {
		run := fmt.Sprintf("%s | %s | %s | %d", r.Version, r.Date, r.Machine, r.Parallel)
		stalls[run] = append(stalls[run], r.StallMillis)
	}
	for _, run := range slices.Sorted(maps.Keys(stalls)) {
		fmt.Fprintf(b, "| %s | %d | %d ms |\n", run, len(stalls[run]), slices.Max(stalls[run]))
	}
}

// writePage generates the page from the results stored in dir, and prints its summary to w.
func writePage(dir string, w io.Writer) (err error) {
	t := make(table)
	for _, system := range systemNames {
		if t[system], err = loadResults(dir, system); err != nil {
			return err
		}
	}
	file := filepath.Join(dir, pageName)
	if err := os.WriteFile(file, []byte(t.page()), 0o644); err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, t.summary(zookeeper), t.summary(etcd), "See", file)
	return err
}
