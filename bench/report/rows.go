package report

import "cmp"

// Row is one line of a table: one metric of one workload, with an optional target.
type Row struct {
	Title    string
	Workload string
	Metric   string // see Sample.Metric
	// PeerWorkload supplies the results of ZooKeeper and etcd. If empty, Workload does.
	PeerWorkload string
	Target       Target
}

// workloadOf returns the workload that supplies the row's result for a system.
func (row Row) workloadOf(system string) string {
	if system == Strata {
		return row.Workload
	}
	return cmp.Or(row.PeerWorkload, row.Workload)
}

// Target is the result that Strata should reach. The zero value means that there is no target.
type Target struct {
	Peer  string  // if set, Value is the minimum ratio to this system
	Value float64 // without a Peer, the worst acceptable value of the metric
}

// SummaryRows returns the rows of the summary table.
func SummaryRows() []Row {
	zk := func(ratio float64) Target { return Target{ZooKeeper, ratio} }
	none := Target{}
	return []Row{
		{"set 64×32", "set-64x32", "rate", "", zk(10)},
		{"get 64×32", "get-64x32", "rate", "", zk(10)},
		{"set 1×1", "set-1x1", "rate", "", zk(1.4)},
		{"Single-write p99", "set-1x1", "p99", "", zk(1)},
		{"set 64×32, agent", "agent-set-64x32", "rate", "set-64x32", zk(5)},
		{"get 64×32, agent", "agent-get-64x32", "rate", "get-64x32", zk(4)},
		{"set 64×32, Go client", "agent-go-set", "rate", "set-64x32", zk(5)},
		{"get 64×32, Go client", "agent-go-get", "rate", "get-64x32", zk(4)},
		{"Mixed 64×32", "mixed-watch-64x32", "rate", "", none},
		{"set 16×16", "set-16x16", "rate", "", none},
		{"get 1×1", "get-1x1", "rate", "", none},
		{"Lock, `coord/lock`", "lock-go", "rate", "lock-recipe", none},
		{"Lock, ZooKeeper recipe", "lock-recipe", "rate", "", none},
		{"Write p99 at 4,000 writes/s", "write-p99", "p99", "", none},
		{"Idle CPU, three members", "idle-3", "idle", "", Target{Etcd, 1}},
		{"Idle CPU, agent", "agent-idle", "idle", "", Target{Value: 0.002}},
		{"Failover after SIGKILL", "failover-sigkill", "gap", "", none},
		{"Failover after SIGSTOP", "failover-sigstop", "gap", "", none},
	}
}

// LargeTreeRows returns the rows that are measured with one million znodes.
func LargeTreeRows() []Row {
	return []Row{
		{Title: "1M znodes: memory per znode", Workload: "million-memory", Metric: "growth"},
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
	}
}

// LatencyRows returns the rows of the single-request latency table.
func LatencyRows() []Row {
	return []Row{
		{Title: "set", Workload: "set-1x1"},
		{Title: "get (local in ZooKeeper)", Workload: "get-1x1"},
		{Title: "Local get", Workload: "local-1x1"},
		{Title: "set, agent", Workload: "agent-set-1x1", PeerWorkload: "set-1x1"},
		{Title: "get, agent", Workload: "agent-get-1x1", PeerWorkload: "get-1x1"},
	}
}

// AdditionalRows returns the rows that only the full plan measures.
func AdditionalRows() []Row {
	none := Target{}
	return []Row{
		{"set 4×512", "set-4x512", "rate", "", none},
		{"set 64×32, TLS", "tls-set-64x32", "rate", "", none},
		{"get 64×32, TLS", "tls-get-64x32", "rate", "", none},
		{"set 1×1, TLS", "tls-set-1x1", "rate", "", none},
		{"Idle CPU, one member", "idle-1", "idle", "", Target{Etcd, 1}},
		{"set 64×32, one member", "standalone-set-64x32", "rate", "", none},
		{"Local get 64×32, one member", "standalone-local-64x32", "rate", "", none},
		{"Local get 64×32", "local-64x32", "rate", "", none},
		{"create 16×16", "create-16x16", "rate", "", none},
		{"90% get and 10% set, 64×32", "mixed-64x32", "rate", "", none},
		{"Lock recipe, 64 clients on 16 locks", "lock-recipe-64x16", "rate", "", none},
		{"Sessions opened and closed", "connect", "rate", "", none},
		{"Share of peak throughput at twice the load", "overload", "kept", "", Target{Value: 0.9}},
		{"Memory per idle session", "watchers-idle", "growth", "", none},
		{"Fan-out to 10,000 watchers", "watchers-fanout", "last", "", none},
		{"Fan-out to 97,500 watchers, five members", "watchers-97500", "last", "", none},
		{"Slowest write during snapshots of 1M znodes", "snapshot-set-16x16", "max", "", none},
		{"Go API writes, 2,048 callers", "go-write-2048", "rate", "set-64x32", none},
		{"Go API write latency, one caller", "go-write-1", "p50", "set-1x1", none},
		{"Go API reads, 2,048 callers", "go-read-2048", "rate", "get-64x32", none},
		{"Go API watch events, 10,000 watchers", "go-watch", "rate", "", none},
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
