package admin

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/strata-coord/strata/coord"
)

// A metric is an unlabeled series whose value is computed from a status sample.
type metric struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func(*sample) float64
}

type sample struct {
	Status
	Traffic
}

// collector derives all metrics of a scrape from a single Status, so that they are consistent with
// each other.
type collector struct {
	monitor    *monitor
	common     []metric         // exported by members and agents
	memberOnly []metric         // exported only by members
	state      *prometheus.Desc // labels: state
	info       *prometheus.Desc // labels: member, role, version
	members    *prometheus.Desc // labels: state
	throttled  *prometheus.Desc // labels: kind, outcome
	stale      *prometheus.Desc
	health     *healthMetrics
}

// raftStates are the label values of strata_raft_state. Exactly one of the series is 1.
var raftStates = [...]string{"leader", "follower", "candidate", "shutdown"}

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("strata_"+name, help, labels, nil)
}

func newCollector(d *monitor) *collector {
	c := &collector{
		monitor: d, health: newHealthMetrics(),
		state: desc("raft_state",
			"1 for this member's current Raft state, and 0 for the other states.", "state"),
		info: desc("info",
			"Always 1. The labels give the member name, role and version of this process.",
			"member", "role", "version"),
		members: desc("members",
			"Number of cluster members in each liveness state, as seen by this member.",
			"state"),
		throttled: desc("throttled_work_total",
			"Total subtree reads and handshakes that were delayed or refused because the server was busy.",
			"kind", "outcome"),
		stale: desc("staleness_seconds",
			"Upper bound on the age of data read from readonly routes. Absent while unknown."),
	}
	gauge := func(to *[]metric, name, help string, read func(*sample) float64) {
		*to = append(*to, metric{desc(name, help), prometheus.GaugeValue, read})
	}
	counter := func(to *[]metric, name, help string, read func(*sample) float64) {
		*to = append(*to, metric{desc(name, help), prometheus.CounterValue, read})
	}
	gauge(&c.common, "ready", "1 if the process is ready to serve clients, otherwise 0.",
		func(s *sample) float64 { return boolToFloat(s.Ready) })
	gauge(&c.common, "hangs", "Number of stalled operations in this process. Other metrics may be stale while it is not 0.", func(s *sample) float64 { return float64(len(s.Hangs)) })
	gauge(&c.memberOnly, "read_only",
		"1 if this member has had no quorum for longer than an election takes, is lagging or is quarantined, otherwise 0.",
		func(s *sample) float64 { return boolToFloat(s.ReadOnly) })
	gauge(&c.memberOnly, "leader_round_trip_seconds",
		"Longest round trip from this member to the leader in the last 30 seconds.",
		func(s *sample) float64 { return float64(s.LeaderRoundTripMS) / 1000 })
	gauge(&c.memberOnly, "lagging",
		"1 if this member is in read-only mode because it has fallen behind the quorum, otherwise 0.",
		func(s *sample) float64 { return boolToFloat(s.Lagging) })
	gauge(&c.memberOnly, "last_backup_timestamp_seconds",
		"Unix time at which a client last reported a verified and stored backup to this member, or 0 if none has since the member started.",
		func(*sample) float64 { return float64(d.lastBackup.Load()) })
	gauge(&c.common, "connections", "Number of open ZooKeeper client connections.",
		func(s *sample) float64 { return float64(s.Connections) })
	gauge(&c.common, "agents", "Number of agents connected to this process.",
		func(s *sample) float64 { return float64(s.Agents) })
	gauge(&c.memberOnly, "sessions", "Number of sessions hosted by this member.",
		func(s *sample) float64 { return float64(s.Sessions) })
	gauge(&c.memberOnly, "watches", "Number of watches set by clients of this member.",
		func(s *sample) float64 { return float64(s.Watches) })
	gauge(&c.common, "outstanding_requests",
		"Number of ZooKeeper client requests that are awaiting a response.",
		func(s *sample) float64 { return float64(s.Outstanding) })
	gauge(&c.memberOnly, "writes_waiting",
		"Number of writes that are delayed by backpressure because the cluster is overloaded.",
		func(s *sample) float64 { return float64(s.Writes.Waiting) })
	counter(&c.memberOnly, "writes_refused_total",
		"Total writes rejected with a retry delay because the cluster was overloaded.",
		func(s *sample) float64 { return float64(s.Writes.Refused) })
	gauge(&c.memberOnly, "raft_term", "Current Raft election term of this member.",
		func(s *sample) float64 { return float64(s.Term) })
	gauge(&c.memberOnly, "raft_commit_index",
		"Index of the last Raft log entry that this member knows to be committed.",
		func(s *sample) float64 { return float64(s.CommitIndex) })
	gauge(&c.memberOnly, "raft_applied_index",
		"Index of the last Raft log entry that this member has applied.",
		func(s *sample) float64 { return float64(s.AppliedIndex) })
	gauge(&c.memberOnly, "raft_has_leader",
		"1 if this member knows the current leader, otherwise 0.",
		func(s *sample) float64 { return boolToFloat(s.Leader != "") })
	gauge(&c.memberOnly, "znodes",
		"Number of znodes in the replicated tree (strong and readonly routes).",
		func(s *sample) float64 { return float64(s.Znodes) })
	gauge(&c.memberOnly, "ephemerals", "Number of ephemeral znodes in the replicated tree.",
		func(s *sample) float64 { return float64(s.Ephemerals) })
	gauge(&c.memberOnly, "data_bytes", "Total size of the znode values in the replicated tree, in bytes.",
		func(s *sample) float64 { return float64(s.DataBytes) })
	gauge(&c.memberOnly, "version_bytes",
		"Approximate memory used by the version history of znodes, including old large values.",
		func(s *sample) float64 { return float64(s.VersionBytes) })
	gauge(&c.memberOnly, "eventual_znodes", "Number of znodes on eventual routes at this member.",
		func(s *sample) float64 { return float64(s.EventualZnodes) })
	gauge(&c.memberOnly, "eventual_ephemerals",
		"Number of ephemeral znodes on eventual routes at this member.",
		func(s *sample) float64 { return float64(s.EventualEphemerals) })
	gauge(&c.memberOnly, "eventual_data_bytes",
		"Total size of the znode values on eventual routes at this member, in bytes.",
		func(s *sample) float64 { return float64(s.EventualDataBytes) })
	gauge(&c.memberOnly, "eventual_tombstones",
		"Number of deletion records that this member retains for eventual routes.",
		func(s *sample) float64 { return float64(s.EventualTombstones) })
	gauge(&c.memberOnly, "gossip_udp_blocked_members",
		"Number of members that respond over TCP, but whose UDP packets do not reach this member.",
		func(s *sample) float64 { return float64(len(s.UDPBlocked)) })
	gauge(&c.memberOnly, "eventual_kept", "Number of ephemeral znodes on eventual routes that are retained because their member is unreachable and no quorum can confirm that their sessions have expired.", func(s *sample) (n float64) {
		for _, k := range s.EventualKept {
			n += float64(k.Znodes)
		}
		return n
	})
	gauge(&c.common, "synced_files", "Number of local files that file sync keeps up to date.",
		func(s *sample) float64 { return float64(len(s.Files)) })
	gauge(&c.common, "synced_files_old",
		"Number of synced files that may be stale because they cannot be updated.",
		func(s *sample) (n float64) {
			for i := range s.Files {
				n += boolToFloat(s.Files[i].Problem != "")
			}
			return n
		})
	gauge(&c.common, "registrations_failing",
		"Number of entries in the services setting that fail their health check or are not registered.",
		func(s *sample) float64 { return float64(len(s.FailingRegistrations)) })
	gauge(&c.common, "uptime_seconds", "Time since the server started.",
		func(s *sample) float64 { return float64(s.UptimeMS) / 1000 })
	counter(&c.common, "requests_total", "Total requests received from ZooKeeper clients.",
		func(s *sample) float64 { return float64(s.Received) })
	counter(&c.common, "responses_total",
		"Total responses and watch events sent to ZooKeeper clients.",
		func(s *sample) float64 { return float64(s.Sent) })
	counter(&c.common, "connections_refused_total",
		"Total client connections rejected because a connection limit was reached.",
		func(s *sample) float64 { return float64(s.Refused) })
	counter(&c.common, "connections_dropped_total",
		"Total stalled client connections closed because the client memory limit was reached.",
		func(s *sample) float64 { return float64(s.Dropped) })
	return c
}

func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range append(slices.Clip(c.common), c.memberOnly...) {
		ch <- m.desc
	}
	ch <- c.state
	ch <- c.info
	ch <- c.members
	ch <- c.throttled
	ch <- c.stale
	c.health.describe(ch)
}

func (c *collector) Collect(ch chan<- prometheus.Metric) {
	s := sample{Status: c.monitor.report()}
	s.Ready = s.AsOf == nil && c.monitor.checkReadiness(&c.monitor.ready) == nil
	s.Traffic, _ = c.monitor.traffic.get()
	emit := func(metrics []metric) {
		for _, m := range metrics {
			ch <- prometheus.MustNewConstMetric(m.desc, m.kind, m.read(&s))
		}
	}
	emit(c.common)
	c.health.collect(ch, &s.Status)
	ch <- prometheus.MustNewConstMetric(c.info, prometheus.GaugeValue, 1, s.Member,
		s.Role, s.Version)
	if s.StalenessMS != nil {
		ch <- prometheus.MustNewConstMetric(c.stale, prometheus.GaugeValue,
			float64(*s.StalenessMS)/1000)
	}
	for _, w := range s.Throttled {
		for outcome, n := range map[string]int64{"delayed": w.Delayed, "refused": w.Refused} {
			ch <- prometheus.MustNewConstMetric(c.throttled, prometheus.CounterValue, float64(n),
				w.Kind, outcome)
		}
	}
	if s.Role == RoleAgent {
		return // zero values would make an agent look like a member without a leader or data
	}
	emit(c.memberOnly)
	for _, state := range raftStates {
		ch <- prometheus.MustNewConstMetric(c.state, prometheus.GaugeValue,
			boolToFloat(s.RaftState == state), state)
	}
	for state, n := range countMembers(s.Members) {
		ch <- prometheus.MustNewConstMetric(c.members, prometheus.GaugeValue, n, state)
	}
}

// countMembers counts members by liveness state. The standard states are always present, so that
// alerts on them always have a series to evaluate.
func countMembers(members []coord.Member) map[string]float64 {
	n := map[string]float64{"alive": 0, "suspect": 0, "dead": 0, "left": 0}
	for _, m := range members {
		n[cmp.Or(m.State, "unknown")]++
	}
	return n
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// These limits keep scrapes from piling up if an application's metrics collector blocks.
const (
	maxScrapes    = 16
	scrapeTimeout = 10 * time.Second
)

// newMetricsHandler returns the handler of /metrics. It has its own registry, because one process
// may run several members.
func newMetricsHandler(d *monitor) (http.HandlerFunc, error) {
	r := prometheus.NewRegistry()
	errs := []error{
		r.Register(collectors.NewGoCollector()),
		r.Register(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})),
	}
	for _, c := range append([]prometheus.Collector{newCollector(d)}, d.cfg.Metrics...) {
		errs = append(errs, r.Register(c))
		if d.cfg.Registerer != nil {
			errs = append(errs, d.cfg.Registerer.Register(c))
		}
	}
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(d.cfg.Logger.Handler(), slog.LevelWarn),
		MaxRequestsInFlight: maxScrapes, Timeout: scrapeTimeout,
	}).ServeHTTP, errors.Join(errs...)
}
