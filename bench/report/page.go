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
- **A new lock per job** counts acquisitions and releases by 64 callers, each of a lock with a new
  name. ZooKeeper runs Curator's recipe and etcd its mutex. Each peer shows the faster of two
  configurations: one session per caller, or one shared session.
- **Contended lock** counts acquisitions by 16 clients of one lock. ZooKeeper runs its recipe and etcd
  its mutex in both rows. ` + "`coord/lock`" + ` runs on three members embedded in one process.
- **Agent** rows send all requests through one Strata agent. ZooKeeper and etcd clients connect
  directly.
- **Go client** rows have all callers on one ` + "`agent.Open`" + `; 64×32 is 2,048 callers. In **recipe**
  rows, Strata serves ZooKeeper clients.
- **Sessions** are opened and closed by 64 concurrent clients, each time on a new connection.
- **Fan-out** lasts from a write until the last watcher has reread the znode.
- **Mixed** is 50% get, 20% get with a watch, 10% list, 10% set and 10% multi.
- **Idle CPU** is the mean share of one core per process, without clients.`

const diskIntro = `Each fsync takes 2 ms or 10 ms longer, and members are 1 ms apart. Clients send one write at a time.
A single client uses a follower unless noted, and its cells are median latencies. On a busy disk, other
clients send 300 writes per second at 2 ms, and 100 at 10 ms.`

const failoverIntro = `A trial measures the longest gap between acknowledged writes after the leader receives the signal.
Each cell shows the median and the range of the trials, and each ratio compares the medians.`

const latencyIntro = `One client sends one request at a time. Each cell shows the median and the 99th percentile.`

const largeTreeIntro = `Two members receive one million znodes of 100 bytes while a follower is down. Live heap is the growth
of the leader's heap, measured after full garbage collections. A process needs more memory than that,
because its collector needs headroom. Catch-up lasts from the follower's start until it has served a
read and a write. Restart measures the same after all three members receive SIGKILL.`

const wanIntro = `Proxies add a round-trip time of 50 ms between members. Other clients send 100 writes and 100 reads
per second. One client sends one request at a time, at a follower unless noted, and each cell is its
median latency. A lock is an uncontended acquisition with ZooKeeper's recipe. kazoo's and Curator's
locks use the real libraries on a readonly route. ZooKeeper has no routes and always reads locally; see
[choosing a route](README.md#locks-across-regions).`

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
	fmt.Fprintf(&b, "# Benchmark results\n\n`%s` generated this page on %s in %v, with %s.\n"+
		"It compares Strata with %s.\nMachine: %s.\n"+
		"[Benchmarks](README.md) describes the method.\n",
		command, r.origin().Date, r.Took.Round(time.Second), r.origin().binary(), r.Peers,
		r.Machine)
	for _, note := range slices.Concat(r.rerunNotes(), r.Notes) {
		fmt.Fprintf(&b, "\n> %s\n", note)
	}
	const ratioHeader = "| Workload | Strata | ZooKeeper | etcd | vs ZooKeeper | vs etcd |\n|---|--:|--:|--:|--:|--:|"
	writeSection(&b, "Summary", summaryIntro, ratioHeader, r.ratioLines(SummaryRows()))
	writeSection(&b, "Cloud disks", diskIntro, ratioHeader, r.ratioLines(DiskRows()))
	writeSection(&b, "Failover", failoverIntro, ratioHeader, r.ratioLines(FailoverRows()))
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

// cell returns the median of a metric. Without a value, it returns "failed" if the workload failed
// on the system, and otherwise an empty string.
func (r *Run) cell(workload, system, metric string) string {
	if v, ok := r.median(workload, system, metric); ok {
		return FormatMetric(metric, v)
	}
	if slices.ContainsFunc(r.samplesOf(workload, system), func(s Sample) bool { return s.Failed != "" }) {
		return "failed"
	}
	return ""
}

// cellWithTrials is like cell, but adds the range if the workload ran several times in one round.
func (r *Run) cellWithTrials(workload, system, metric string) string {
	text := r.cell(workload, system, metric)
	var values []float64
	for _, s := range r.samplesOf(workload, system) {
		if v, ok := s.Metric(metric); ok {
			values = append(values, v)
		}
	}
	if s, _ := summarize(values); len(values) > len(r.byRound(workload, system, metric)) {
		text += fmt.Sprintf(" (%s–%s, %d trials)", FormatMetric(metric, s.Min),
			FormatMetric(metric, s.Max), len(values))
	}
	return text
}

// cells returns the title of a row, followed by the results of Strata, ZooKeeper and etcd in the
// given format.
func (r *Run) cells(row Row, format func(workload, system, metric string) string) []string {
	cells := []string{row.Title}
	for _, system := range []string{Strata, ZooKeeper, Etcd} {
		cells = append(cells, format(r.workloadOf(row, system), system, row.Metric))
	}
	return cells
}

// has reports whether the run has Strata's result or failure for a row.
func (r *Run) has(row Row) bool { return r.cell(row.Workload, Strata, row.Metric) != "" }

// advantage returns, for each round, the factor by which Strata is better than a peer.
func (r *Run) advantage(row Row, peer string) []float64 {
	own := r.byRound(row.Workload, Strata, row.Metric)
	other := r.byRound(r.workloadOf(row, peer), peer, row.Metric)
	if lowerIsBetter(row.Metric) {
		return ratios(other, own)
	}
	return ratios(own, other)
}

func (r *Run) ratioLines(rows []Row) (lines []string) {
	for _, row := range rows {
		if r.has(row) {
			lines = append(lines, tableLine(append(r.cells(row, r.cellWithTrials),
				formatRatios(r.advantage(row, ZooKeeper)), formatRatios(r.advantage(row, Etcd)))...))
		}
	}
	return lines
}

const zooKeeperHeader = "| Workload | Strata | ZooKeeper | vs ZooKeeper |\n|---|--:|--:|--:|"

// zooKeeperLines is like ratioLines, for workloads that do not run on etcd.
func (r *Run) zooKeeperLines(rows []Row) (lines []string) {
	for _, row := range rows {
		if r.has(row) {
			ratio := formatRatios(r.advantage(row, ZooKeeper))
			lines = append(lines, tableLine(append(r.cells(row, r.cellWithTrials)[:3], ratio)...))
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
		cells := r.cells(row, r.cell)
		for i, system := range []string{Strata, ZooKeeper, Etcd} {
			if p99, ok := r.median(r.workloadOf(row, system), system, "p99"); ok {
				cells[i+1] += " / " + FormatMetric("p99", p99)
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
			lines = append(lines, tableLine(r.cells(row, r.cell)...))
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
