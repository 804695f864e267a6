package report

import "slices"

// Row is one line of a table: one metric of one workload.
type Row struct {
	Title    string
	Workload string
	Metric   string // see Sample.Metric
	// PeerWorkloads supply the results of ZooKeeper and etcd. If there are several, each peer is
	// represented by its best one. If there are none, Workload supplies the results.
	PeerWorkloads []string
}

func newRow(title, workload, metric string, peerWorkloads ...string) Row {
	return Row{Title: title, Workload: workload, Metric: metric, PeerWorkloads: peerWorkloads}
}

// key identifies the measurement that a row shows.
func (row Row) key() string { return row.Workload + " " + row.Metric }

// workloadOf returns the workload that supplies a row's result for a system.
func (r *Run) workloadOf(row Row, system string) string {
	if system == Strata || len(row.PeerWorkloads) == 0 {
		return row.Workload
	}
	best, bestValue, found := row.PeerWorkloads[0], 0.0, false
	for _, workload := range row.PeerWorkloads {
		v, ok := r.median(workload, system, row.Metric)
		if ok && (!found || (v < bestValue) == lowerIsBetter(row.Metric)) {
			best, bestValue, found = workload, v, true
		}
	}
	return best
}

// SummaryRows returns the rows of the summary table.
func SummaryRows() []Row {
	newLocks := []string{"lock-new-64x1", "lock-new-1x64"}
	return []Row{
		newRow("set 64×32", "set-64x32", "rate"),
		newRow("get 64×32", "get-64x32", "rate"),
		newRow("Mixed 64×32", "mixed-watch-64x32", "rate"),
		newRow("set 100×1", "set-100x1", "rate"),
		newRow("get 100×1", "get-100x1", "rate"),
		newRow("set 1×1", "set-1x1", "rate"),
		newRow("get 1×1", "get-1x1", "rate"),
		newRow("Single-write p99", "set-1x1", "p99"),
		newRow("Write p99 at 4,000 writes/s", "write-p99", "p99"),
		newRow("set 64×32, agent", "agent-set-64x32", "rate", "set-64x32"),
		newRow("get 64×32, agent", "agent-get-64x32", "rate", "get-64x32"),
		newRow("set 1×1, agent", "agent-set-1x1", "rate", "set-1x1"),
		newRow("get 1×1, agent", "agent-get-1x1", "rate", "get-1x1"),
		newRow("set 64×32, Go client", "agent-go-set", "rate", "set-64x32"),
		newRow("get 64×32, Go client", "agent-go-get", "rate", "get-64x32"),
		newRow("A new lock per job, Go client", "lock-new-go", "rate", newLocks...),
		newRow("A new lock per job, recipe", "lock-new-64x1", "rate", newLocks...),
		newRow("Contended lock, `coord/lock`", "lock-go", "rate", "lock-recipe"),
		newRow("Contended lock, recipe", "lock-recipe", "rate"),
		newRow("Sessions opened and closed", "connect", "rate"),
		newRow("Fan-out to 10,000 watchers", "watchers-fanout", "last"),
		newRow("Idle CPU, three members", "idle-3", "idle"),
		newRow("Idle CPU, agent", "agent-idle", "idle"),
	}
}

// DiskRows returns the rows that are measured with slow fsyncs.
func DiskRows() []Row {
	return []Row{
		newRow("2 ms fsync: one client", "disk2-set-1x1", "p50"),
		newRow("2 ms fsync: busy disk, at the leader", "disk2-busy-leader", "p50"),
		newRow("2 ms fsync: busy disk, at a follower", "disk2-busy-follower", "p50"),
		newRow("2 ms fsync: 100 clients", "disk2-set-100x1", "rate"),
		newRow("10 ms fsync: one client", "disk10-set-1x1", "p50"),
		newRow("10 ms fsync: busy disk, at the leader", "disk10-busy-leader", "p50"),
		newRow("10 ms fsync: busy disk, at a follower", "disk10-busy-follower", "p50"),
		newRow("10 ms fsync: 100 clients", "disk10-set-100x1", "rate"),
	}
}

// FailoverRows returns the rows that are measured by making the leader fail.
func FailoverRows() []Row {
	return []Row{
		newRow("Failover after SIGKILL", "failover-sigkill", "gap"),
		newRow("Failover after SIGSTOP", "failover-sigstop", "gap"),
	}
}

// LargeTreeRows returns the rows that are measured with one million znodes.
func LargeTreeRows() []Row {
	return []Row{
		{Title: "1M znodes: live heap per znode", Workload: "million-memory", Metric: "live"},
		{Title: "1M znodes: follower catch-up", Workload: "million-catch-up", Metric: "write"},
		{Title: "1M znodes: cluster restart", Workload: "million-restart", Metric: "write"},
	}
}

// WANRows returns the rows that are measured with a round-trip time of 50 ms between members.
func WANRows() []Row {
	return []Row{
		{Title: "50 ms apart: set", Workload: "wan-set-1x1", Metric: "p50"},
		{Title: "50 ms apart: get, strong route", Workload: "wan-get-1x1", Metric: "p50"},
		{Title: "50 ms apart: get, readonly route", Workload: "wan-local-1x1", Metric: "p50"},
		{Title: "50 ms apart: lock, strong route", Workload: "wan-lock-strong", Metric: "p50"},
		{Title: "50 ms apart: lock, readonly route", Workload: "wan-lock-readonly", Metric: "p50"},
		newRow("50 ms apart: kazoo's lock at a follower", "wan-kazoo-follower", "p50"),
		newRow("50 ms apart: kazoo's lock at the leader", "wan-kazoo-leader", "p50"),
		newRow("50 ms apart: Curator's lock at a follower", "wan-curator-follower", "p50"),
		newRow("50 ms apart: Curator's lock at the leader", "wan-curator-leader", "p50"),
	}
}

// DefaultRows returns every row that compares a result of the default plan.
func DefaultRows() []Row {
	return slices.Concat(SummaryRows(), DiskRows(), FailoverRows(), LargeTreeRows(), WANRows())
}

// LatencyRows returns the rows of the single-request latency table.
func LatencyRows() []Row {
	return []Row{
		{Title: "set", Workload: "set-1x1"},
		{Title: "get (local in ZooKeeper)", Workload: "get-1x1"},
		{Title: "set, agent", Workload: "agent-set-1x1", PeerWorkloads: []string{"set-1x1"}},
		{Title: "get, agent", Workload: "agent-get-1x1", PeerWorkloads: []string{"get-1x1"}},
	}
}

// AdditionalRows returns the rows that only the full plan measures.
func AdditionalRows() []Row {
	return []Row{
		newRow("set 16×16", "set-16x16", "rate"),
		newRow("set 4×512", "set-4x512", "rate"),
		newRow("set 64×32, TLS", "tls-set-64x32", "rate"),
		newRow("get 64×32, TLS", "tls-get-64x32", "rate"),
		newRow("set 1×1, TLS", "tls-set-1x1", "rate"),
		newRow("Idle CPU, one member", "idle-1", "idle"),
		newRow("set 64×32, one member", "standalone-set-64x32", "rate"),
		newRow("Local get 64×32, one member", "standalone-local-64x32", "rate"),
		newRow("Local get 1×1", "local-1x1", "rate"),
		newRow("Local get 64×32", "local-64x32", "rate"),
		newRow("create 16×16", "create-16x16", "rate"),
		newRow("90% get and 10% set, 64×32", "mixed-64x32", "rate"),
		newRow("Lock recipe, 64 clients on 16 locks", "lock-recipe-64x16", "rate"),
		newRow("2 ms fsync: 16 clients", "disk2-set-16x1", "rate"),
		newRow("10 ms fsync: 16 clients", "disk10-set-16x1", "rate"),
		newRow("10 ms fsync, 80 ms apart: busy disk, at the leader", "far-disk10-busy-leader", "p50"),
		newRow("10 ms fsync, 80 ms apart: busy disk, at a follower", "far-disk10-busy-follower", "p50"),
		newRow("10 ms fsync, 80 ms apart: 100 clients", "far-disk10-set-100x1", "rate"),
		newRow("Share of peak throughput at twice the load", "overload", "kept"),
		newRow("Fan-out to 97,500 watchers, five members", "watchers-97500", "last"),
		newRow("Slowest write during snapshots of 1M znodes", "snapshot-set-16x16", "max"),
		newRow("Go API writes, 2,048 callers", "go-write-2048", "rate", "set-64x32"),
		newRow("Go API write latency, one caller", "go-write-1", "p50", "set-1x1"),
		newRow("Go API reads, 2,048 callers", "go-read-2048", "rate", "get-64x32"),
		newRow("Go API watch events, 10,000 watchers", "go-watch", "rate"),
	}
}

// Floor is a lower bound that is measured without Strata.
type Floor struct {
	Title    string
	Workload string
	Metric   string
	// StrataTitle and StrataWorkload identify the closest Strata measurement.
	StrataTitle, StrataWorkload string
}

// Floors returns the rows of the floors table.
func Floors() []Floor {
	return []Floor{
		{"Write and fdatasync", "floor-fsync", "p50", "set 1×1", "set-1x1"},
		{"TCP round trip between processes", "floor-echo", "p50", "Local get 1×1", "local-1x1"},
		{"Bare Raft, one caller", "floor-raft-1", "p50", "set 1×1", "set-1x1"},
		{"Bare Raft, 2,048 callers", "floor-raft-2048", "rate", "set 64×32", "set-64x32"},
		{"Bare Raft, idle CPU per member", "floor-raft-idle", "idle", "Three members", "idle-3"},
		{"Go map lookup, one million keys", "floor-map", "ns", "Go API local read", "go-local"},
	}
}
