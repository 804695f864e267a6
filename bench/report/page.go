package report

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

var systemNames = map[string]string{
	Strata: "Strata", ZooKeeper: "ZooKeeper", Etcd: "etcd", Baseline: "baseline", Machine: "floor",
}

const summaryIntro = `Clusters have three members unless noted, and share the machine with the load generator. Compare
ratios rather than absolute values. A ratio above 1 means that Strata is better. Each ratio is the
median of the rounds, with the range in parentheses.

- **S×D** means S sessions with D requests in flight each. Values are 100 bytes.
- **get** is linearizable in Strata and etcd. ZooKeeper reads local state, which may be stale.
- **Lock** counts acquisitions by 16 clients of one lock. ZooKeeper runs its recipe and etcd its
  mutex in both rows. ` + "`coord/lock`" + ` runs on three members embedded in one process.
- **Agent** rows send all requests through one Strata agent. ZooKeeper and etcd clients connect
  directly.
- **Go client** rows have 2,048 callers on one ` + "`agent.Open`" + `.
- **Mixed** is 50% get, 20% get with a watch, 10% list, 10% set and 10% multi.
- **Idle CPU** is the mean share of one core per process, without clients.
- **Failover** is the longest gap between acknowledged writes after the leader receives the signal.`

const latencyIntro = `One client sends one request at a time. Each cell shows the median and the 99th percentile. A local
get uses Strata's readonly tier and etcd's serializable read.`

const largeTreeIntro = `Two members receive one million znodes of 100 bytes while a follower is down. Memory is the growth of
the leader's resident set, so it includes the garbage collector's headroom and is larger than the live
data, especially in a JVM. Catch-up lasts from the follower's start until it has served a read and a
write. Restart measures the same after all three members receive SIGKILL.`

const wanIntro = `Proxies add a round-trip time of 50 ms between members. One client next to a follower sends one
request at a time, and each cell is the median latency. A lock is an uncontended acquisition with
ZooKeeper's recipe. ZooKeeper has no routes and always reads locally; see
[choosing a route](../docs/benchmarks.md#locks-across-regions).`

const floorsIntro = `A floor is the cost of a building block on the same machine, without Strata. Bare Raft is three
hashicorp/raft members in one process, with no state machine or client connections. Its idle
measurement uses Strata's default timeouts. Times are medians.`

// WritePage writes the results of a run as Markdown. It omits rows that were not measured.
func WritePage(w io.Writer, r *Run) error {
	var b strings.Builder
	command := "bench/run"
	if r.Mode != "default" {
		command += " " + r.Mode
	}
	fmt.Fprintf(&b, "# Benchmark results\n\n`%s` generated this page on %s from commit %s in %v.\n"+
		"It compares Strata with %s.\nMachine: %s.\n"+
		"[Benchmarks](../docs/benchmarks.md) describes the method.\n",
		command, r.When.UTC().Format(time.DateOnly), r.Commit, r.Took.Round(time.Second), r.Peers,
		r.Machine)
	for _, note := range r.Notes {
		fmt.Fprintf(&b, "\n> %s\n", note)
	}
	const ratioHeader = "| Workload | Strata | ZooKeeper | etcd | vs ZooKeeper | vs etcd | Target | Result |\n|---|--:|--:|--:|--:|--:|---|---|"
	writeSection(&b, "Summary", summaryIntro, ratioHeader, r.ratioLines(SummaryRows()))
	writeSection(&b, "One million znodes", largeTreeIntro, zooKeeperHeader,
		r.zooKeeperLines(LargeTreeRows()))
	writeSection(&b, "50 ms between members", wanIntro, zooKeeperHeader, r.zooKeeperLines(WANRows()))
	writeSection(&b, "Single-request latency", latencyIntro,
		"| Request | Strata | ZooKeeper | etcd |\n|---|--:|--:|--:|", r.latencyLines())
	writeSection(&b, "CPU per operation", "CPU time is summed over all servers, including the agent.",
		"| Workload | Strata | ZooKeeper | etcd |\n|---|--:|--:|--:|", r.cpuLines())
	writeSection(&b, "Floors", floorsIntro,
		"| Floor | Result | Closest Strata workload | Result |\n|---|--:|---|--:|", r.floorLines())
	writeSection(&b, "Additional workloads", "Only `bench/run full` runs these workloads.",
		ratioHeader, r.ratioLines(AdditionalRows()))
	if lines := r.failureLines(); len(lines) > 0 {
		fmt.Fprintf(&b, "\n## Failures\n\n%s\n", strings.Join(lines, "\n"))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// writeSection writes a heading, an introduction and a table, unless the table has no lines.
func writeSection(b *strings.Builder, title, intro, header string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(b, "\n## %s\n\n%s\n\n%s\n%s\n", title, intro, header, strings.Join(lines, "\n"))
	}
}

func tableLine(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |" }

// cell returns the median of a metric. It returns "failed" if no round produced a value, and an
// empty string if the workload did not run on the system.
func (r *Run) cell(workload, system, metric string) string {
	if v, ok := r.median(workload, system, metric); ok {
		return formatMetric(metric, v)
	}
	if len(r.samplesOf(workload, system)) > 0 {
		return "failed"
	}
	return ""
}

// cells returns the title of a row, followed by the results of Strata, ZooKeeper and etcd.
func (r *Run) cells(row Row) []string {
	cells := []string{row.Title}
	for _, system := range []string{Strata, ZooKeeper, Etcd} {
		cells = append(cells, r.cell(row.workloadOf(system), system, row.Metric))
	}
	return cells
}

// advantage returns, for each round, the factor by which Strata is better than a peer.
func (r *Run) advantage(row Row, peer string) []float64 {
	own := r.byRound(row.Workload, Strata, row.Metric)
	other := r.byRound(row.workloadOf(peer), peer, row.Metric)
	if lowerIsBetter(row.Metric) {
		return ratios(other, own)
	}
	return ratios(own, other)
}

// verdict returns the target of a row and whether the run met it. Both are empty without a target.
func (r *Run) verdict(row Row) (target, result string) {
	t := row.Target
	var met, measured bool
	switch {
	case t.Value == 0:
		return "", ""
	case t.Peer != "":
		target = fmt.Sprintf("≥ %g× %s", t.Value, systemNames[t.Peer])
		s, ok := summarize(r.advantage(row, t.Peer))
		met, measured = s.Median >= t.Value, ok
	default:
		v, ok := r.median(row.Workload, Strata, row.Metric)
		target, met, measured = "≥ "+formatMetric(row.Metric, t.Value), v >= t.Value, ok
		if lowerIsBetter(row.Metric) {
			target, met = "≤ "+formatMetric(row.Metric, t.Value), v <= t.Value
		}
	}
	switch {
	case !measured:
		return target, "not measured"
	case met:
		return target, "met"
	}
	return target, "**missed**"
}

func (r *Run) ratioLines(rows []Row) (lines []string) {
	for _, row := range rows {
		if len(r.samplesOf(row.Workload, Strata)) == 0 {
			continue
		}
		target, result := r.verdict(row)
		lines = append(lines, tableLine(append(r.cells(row),
			formatRatios(r.advantage(row, ZooKeeper)), formatRatios(r.advantage(row, Etcd)),
			target, result)...))
	}
	return lines
}

const zooKeeperHeader = "| Workload | Strata | ZooKeeper | vs ZooKeeper |\n|---|--:|--:|--:|"

// zooKeeperLines is like ratioLines, for workloads that do not run on etcd and have no target.
func (r *Run) zooKeeperLines(rows []Row) (lines []string) {
	for _, row := range rows {
		if len(r.samplesOf(row.Workload, Strata)) > 0 {
			ratio := formatRatios(r.advantage(row, ZooKeeper))
			lines = append(lines, tableLine(append(r.cells(row)[:3], ratio)...))
		}
	}
	return lines
}

func (r *Run) latencyLines() (lines []string) {
	for _, row := range LatencyRows() {
		if len(r.samplesOf(row.Workload, Strata)) == 0 {
			continue
		}
		row.Metric = "p50"
		cells := r.cells(row)
		for i, system := range []string{Strata, ZooKeeper, Etcd} {
			if p99, ok := r.median(row.workloadOf(system), system, "p99"); ok {
				cells[i+1] += " / " + formatMetric("p99", p99)
			}
		}
		lines = append(lines, tableLine(cells...))
	}
	return lines
}

// cpuLines covers the 64×32 workloads, in which the servers are saturated.
func (r *Run) cpuLines() (lines []string) {
	for _, row := range SummaryRows() {
		if strings.HasSuffix(row.Workload, "64x32") && len(r.samplesOf(row.Workload, Strata)) > 0 {
			row.Metric = "cpu"
			lines = append(lines, tableLine(r.cells(row)...))
		}
	}
	return lines
}

func (r *Run) floorLines() (lines []string) {
	for _, f := range Floors() {
		if floor := r.cell(f.Workload, Machine, f.Metric); floor != "" {
			lines = append(lines, tableLine(f.Title, floor, f.StrataTitle,
				r.cell(f.StrataWorkload, Strata, f.Metric)))
		}
	}
	return lines
}

// failureLines returns a list item for each failed workload and each kind of failed request.
func (r *Run) failureLines() (lines []string) {
	for _, s := range r.Samples {
		prefix := fmt.Sprintf("- %s, %s, round %d: ", s.Row, systemNames[s.System], s.Round)
		if s.Failed != "" {
			lines = append(lines, prefix+strings.Join(strings.Fields(s.Failed), " "))
		}
		for _, reason := range slices.Sorted(maps.Keys(s.Errors)) {
			lines = append(lines,
				fmt.Sprintf("%s%d requests failed with %s", prefix, s.Errors[reason], reason))
		}
	}
	return lines
}
