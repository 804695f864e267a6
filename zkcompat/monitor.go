package zkcompat

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// mntr implements the four-letter word "mntr". It prints one metric per line, in the format that
// ZooKeeper exporters parse.
func (o *console) mntr(*conn) string {
	var b strings.Builder
	for _, f := range o.monitor() {
		fmt.Fprintf(&b, "zk_%s\t%v\n", f.Name, f.Value)
	}
	return b.String()
}

// monitor returns the metrics of ZooKeeper 3.4 and 3.6 that exporters expect, including latency
// summaries.
func (o *console) monitor() (fs Fields) {
	i, st := o.srv.info(), o.srv.Stats()
	fs.add("version", i.version())
	fs.add("server_state", i.mode())
	switch {
	case i.ReadOnly:
	case i.Mode == "leader":
		fs.add("peer_state", "leading - broadcast")
	case i.Mode == "follower":
		fs.add("peer_state", "following - broadcast")
	case i.Mode == "observer":
		fs.add("peer_state", "observing - broadcast")
	}
	fs.add("ephemerals_count", i.Ephemerals)
	fs.add("num_alive_connections", st.Connections)
	fs.add("avg_latency", decimal(st.AvgLatency))
	fs.add("outstanding_requests", st.Outstanding)
	fs.add("znode_count", i.Znodes)
	fs.add("global_sessions", i.Sessions)
	fs.add("local_sessions", i.LocalSessions)
	fs.add("packets_sent", st.Sent)
	fs.add("packets_received", st.Received)
	fs.add("last_client_response_size", o.srv.totals.lastSize.Load())
	fs.add("min_client_response_size", o.srv.totals.minSize.Load())
	fs.add("max_client_response_size", o.srv.totals.maxSize.Load())
	fs.add("connection_drop_probability", decimal(0)) // Strata never drops connections at random
	if o.srv.host.Agent && i.Watches == 0 {           // an agent has no tree to count watches
		i.Watches = o.countWatches()
	}
	fs.add("watch_count", i.Watches)
	fs.add("connection_rejected", st.Refused)
	fs.add("auth_failed_count", o.srv.totals.authFailures.Load())
	fs.add("min_latency", ms(st.MinLatency))
	fs.add("max_latency", ms(st.MaxLatency))
	fs.add("approximate_data_size", i.DataBytes)
	if open, limit, ok := descriptors(); ok {
		fs.add("open_file_descriptor_count", open)
		fs.add("max_file_descriptor_count", limit)
	}
	fs.add("uptime", i.uptime())
	fs.add("outstanding_tls_handshake", o.srv.totals.handshakes.Load())
	fs.add("fsync_threshold_exceed_count", 0) // Strata has no fsync warning threshold
	// ZooKeeper's counters of server-to-server connections without mutual TLS are always zero,
	// because members never connect to each other through this listener.
	fs.add("non_mtls_remote_conn_count", 0)
	fs.add("non_mtls_local_conn_count", 0)
	if i.Mode == "leader" && !i.ReadOnly {
		fs.add("leader_uptime", i.leaderUptime())
		fs.add("quorum_size", i.Voters)
		fs.add("learners", i.Followers+i.Observers)
		fs.add("followers", i.Followers+i.Observers) // the name for "learners" up to ZooKeeper 3.5
		fs.add("synced_followers", i.SyncedFollowers)
		fs.add("synced_observers", i.SyncedObservers)
		fs.add("synced_non_voting_followers", 0) // non-voters are reported as observers
		fs.add("pending_syncs", 0)               // sync requests do not queue at the leader
		fs.add("last_proposal_size", i.LastProposal)
		fs.add("max_proposal_size", i.MaxProposal)
		fs.add("min_proposal_size", i.MinProposal)
	}
	reads, updates := o.srv.totals.byKind()
	fs.summary("readlatency", reads)
	fs.summary("updatelatency", updates)
	fs.summary("fsynctime", i.Fsync)
	fs.summary("snapshottime", i.Snapshot)
	return fs
}

// summary appends ZooKeeper's avg_, min_, max_, cnt_ and sum_ metrics for m. Durations are in
// milliseconds.
func (fs *Fields) summary(name string, m tiers.Measure) {
	fs.add("avg_"+name, decimal(m.Mean()))
	fs.add("min_"+name, ms(m.Min))
	fs.add("max_"+name, ms(m.Max))
	fs.add("cnt_"+name, m.Count)
	fs.add("sum_"+name, ms(m.Sum))
}

// mode returns the server state to report, such as "leader" or "read-only".
func (i *serverInfo) mode() string {
	if i.ReadOnly {
		return "read-only"
	}
	return cmp.Or(i.Mode, "standalone")
}

// uptime returns the milliseconds since the member started.
func (i *serverInfo) uptime() int64 { return ms(time.Since(i.Started)) }

// leaderUptime returns the milliseconds since this member became the leader.
func (i *serverInfo) leaderUptime() int64 {
	if i.LeadsSince.IsZero() {
		return 0
	}
	return ms(time.Since(i.LeadsSince))
}

// descriptors returns the number of open file descriptors and their limit. ok is false if /proc is
// unavailable.
func descriptors() (open int, limit int64, ok bool) {
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return 0, 0, false
	}
	limits, err := os.ReadFile("/proc/self/limits")
	if err != nil {
		return 0, 0, false
	}
	for l := range strings.Lines(string(limits)) {
		if rest, found := strings.CutPrefix(l, "Max open files"); found {
			if f := strings.Fields(rest); len(f) > 0 {
				n, err := strconv.ParseInt(f[0], 10, 64)
				if err != nil {
					n = -1 // unlimited
				}
				return len(files), n, true
			}
		}
	}
	return 0, 0, false
}
