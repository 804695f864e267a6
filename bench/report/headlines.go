package report

import (
	"cmp"
	"slices"
)

// maxMainLosses is the number of lost rows that the README shows in addition to its headline rows.
const maxMainLosses = 3

// plainTitles describe the default rows to a reader who does not know the benchmark's labels. Any
// row can appear in the README, if Strata loses it.
var plainTitles = map[string]string{
	"set-64x32 rate":           "Writes from 64 clients that pipeline requests",
	"get-64x32 rate":           "Reads from 64 clients that pipeline requests",
	"mixed-watch-64x32 rate":   "Mixed requests from 64 clients that pipeline them",
	"set-100x1 rate":           "Writes from 100 clients, without pipelining",
	"get-100x1 rate":           "Reads from 100 clients, without pipelining",
	"set-1x1 rate":             "Writes from one client, without pipelining",
	"get-1x1 rate":             "Reads from one client, without pipelining",
	"set-1x1 p99":              "One client's write latency, 99th percentile",
	"write-p99 p99":            "Write latency under load, 99th percentile",
	"agent-set-64x32 rate":     "Pipelined writes through an agent",
	"agent-get-64x32 rate":     "Pipelined reads through an agent",
	"agent-set-1x1 rate":       "Writes from one client through an agent",
	"agent-get-1x1 rate":       "Reads from one client through an agent",
	"agent-go-set rate":        "Concurrent writes from the Go client",
	"agent-go-get rate":        "Concurrent reads from the Go client",
	"lock-new-go rate":         "New locks acquired and released by 64 callers",
	"lock-new-64x1 rate":       "New locks acquired with ZooKeeper's recipe",
	"lock-go rate":             "Handovers of one lock between embedded members",
	"lock-recipe rate":         "Handovers of one lock with ZooKeeper's recipe",
	"connect rate":             "Sessions opened and closed",
	"watchers-fanout last":     "Time until 10,000 watchers have read a change",
	"idle-3 idle":              "CPU use of an idle member",
	"agent-idle idle":          "CPU use of an idle agent",
	"disk2-set-1x1 p50":        "One client's write, with 2 ms fsyncs",
	"disk2-busy-leader p50":    "A write at the leader beside others, with 2 ms fsyncs",
	"disk2-busy-follower p50":  "A write beside other writes, with 2 ms fsyncs",
	"disk2-set-100x1 rate":     "Writes from 100 clients, with 2 ms fsyncs",
	"disk10-set-1x1 p50":       "One client's write, with 10 ms fsyncs",
	"disk10-busy-leader p50":   "A write at the leader beside others, with 10 ms fsyncs",
	"disk10-busy-follower p50": "A write beside other writes, with 10 ms fsyncs",
	"disk10-set-100x1 rate":    "Writes from 100 clients, with 10 ms fsyncs",
	"failover-sigkill gap":     "Pause in writes when the leader crashes",
	"failover-sigstop gap":     "Pause in writes when the leader hangs",
	"million-memory live":      "Memory per znode of 100 bytes",
	"million-catch-up write":   "Time for a follower to fetch a million znodes",
	"million-restart write":    "Time to restart a cluster with a million znodes",
	"wan-set-1x1 p50":          "A write, with members 50 ms apart",
	"wan-get-1x1 p50":          "A strong read, with members 50 ms apart",
	"wan-local-1x1 p50":        "A local read, with members 50 ms apart",
	"wan-lock-strong p50":      "A lock on a strong route, with members 50 ms apart",
	"wan-lock-readonly p50":    "A lock on a readonly route, with members 50 ms apart",
	"wan-kazoo-follower p50":   "kazoo's lock at a follower, with members 50 ms apart",
	"wan-kazoo-leader p50":     "kazoo's lock at the leader, with members 50 ms apart",
	"wan-curator-follower p50": "Curator's lock at a follower, with members 50 ms apart",
	"wan-curator-leader p50":   "Curator's lock at the leader, with members 50 ms apart",
}

// headlineRows returns the README's fixed selection of rows. Each entry of the selection lists
// alternatives, of which the first that the run has measured is used.
func (r *Run) headlineRows() (rows []Row) {
	measured := make(map[string]Row)
	for _, row := range DefaultRows() {
		if r.has(row) {
			measured[row.key()] = row
		}
	}
	for _, alternatives := range [][]string{
		{"set-64x32 rate"}, {"get-64x32 rate"}, {"set-100x1 rate", "set-1x1 rate"},
		{"disk10-busy-follower p50"}, {"lock-new-go rate"}, {"failover-sigkill gap"},
	} {
		for _, key := range alternatives {
			if row, ok := measured[key]; ok {
				rows = append(rows, row)
				break
			}
		}
	}
	return rows
}

// worstRatio returns the lower of a row's ratios to ZooKeeper and etcd, and false if it has none.
func (r *Run) worstRatio(row Row) (float64, bool) {
	var medians []float64
	for _, peer := range []string{ZooKeeper, Etcd} {
		if s, ok := summarize(r.advantage(row, peer)); ok {
			medians = append(medians, s.Median)
		}
	}
	s, ok := summarize(medians)
	return s.Min, ok
}

// isLoss reports whether a ratio is below 1 when rounded to two decimals.
func isLoss(ratio float64) bool { return ratio < 0.995 }

// losses returns the default rows that Strata loses to a peer, worst first, and the number of rows
// that were compared with one.
func (r *Run) losses() (lost []Row, compared int) {
	ratios := make(map[string]float64)
	for _, row := range DefaultRows() {
		if ratio, ok := r.worstRatio(row); ok {
			ratios[row.key()] = ratio
			if isLoss(ratio) {
				lost = append(lost, row)
			}
		}
	}
	slices.SortStableFunc(lost, func(a, b Row) int {
		return cmp.Compare(ratios[a.key()], ratios[b.key()])
	})
	return lost, len(ratios)
}

// mainLosses returns the worst losses that are not among the headline rows.
func (r *Run) mainLosses() []Row {
	lost, _ := r.losses()
	for _, shown := range r.headlineRows() {
		lost = slices.DeleteFunc(lost, func(row Row) bool { return row.key() == shown.key() })
	}
	return lost[:min(len(lost), maxMainLosses)]
}
