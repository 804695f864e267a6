package httpapi

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

const (
	maxShardGroups      = 100 // groups that have metrics and summaries; see shardRegistry
	shardMetricsTTL     = 5 * time.Second
	shardMetricsTimeout = 2 * time.Second
)

var (
	shardCount = shardDesc("shards", "Number of shards in a group.")
	shardsDown = shardDesc("unavailable_shards",
		"Number of shards without a primary, or whose primary is not ready.")
	shardsMoving = shardDesc("moving_shards",
		"Number of unavailable shards that wait for the target of a rebalance or a drain.")
	shardsShort = shardDesc("underreplicated_shards",
		"Number of shards with fewer loaded copies than the group's specification requires.")
	shardInstances = shardDesc("instances", "Number of a group's instances in each state.", "state")
	shardMoves     = shardDesc("pending_moves", "Number of pending moves, by reason.", "reason")
	shardErrors    = shardDesc("callback_errors",
		"Number of recent callback failures, up to 32 for each instance.")
)

func shardDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("strata_shard_"+name, help, append(labels, "group"), nil)
}

// ShardMetrics is a prometheus.Collector for shard groups. Set Groups before use.
type ShardMetrics struct {
	// Groups returns the groups by the value of their label. Groups that share one are summed.
	Groups func(context.Context) map[string][]*shard.Status

	mu     sync.Mutex // guards the fields below
	cached []prometheus.Metric
	until  time.Time
}

// Describe implements prometheus.Collector.
func (m *ShardMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{shardCount, shardsDown, shardsMoving, shardsShort,
		shardInstances, shardMoves, shardErrors} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *ShardMetrics) Collect(ch chan<- prometheus.Metric) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !time.Now().Before(m.until) {
		ctx, cancel := context.WithTimeout(context.Background(), shardMetricsTimeout)
		defer cancel()
		m.cached = nil
		for label, groups := range m.Groups(ctx) {
			m.addGroups(label, groups)
		}
		m.until = time.Now().Add(shardMetricsTTL)
	}
	for _, metric := range m.cached {
		ch <- metric
	}
}

// shardTotals holds the values of the metrics for one group label.
type shardTotals struct {
	shards, down, moving, short, errors int
	instances, moves                    map[string]int
}

func (t *shardTotals) add(s *shard.Status) {
	t.shards += s.Spec.Shards
	t.moving += len(movingShards(s))
	t.errors += len(s.Errors)
	for i := range s.Instances {
		t.instances[s.Instances[i].State]++
	}
	for _, move := range s.Moves {
		t.moves[move.Reason]++
	}
	starting := startingShards(s)
	for i := range s.Routes {
		r := &s.Routes[i]
		copies := len(r.Secondaries)
		if r.Token != 0 || starting[r.Shard] {
			copies++
		}
		if r.Token == 0 || starting[r.Shard] {
			t.down++
		}
		if copies <= s.Spec.Secondaries {
			t.short++
		}
	}
}

func (m *ShardMetrics) addGroups(path string, groups []*shard.Status) {
	gauge := func(d *prometheus.Desc, value int, labels ...string) {
		// A path that is not valid UTF-8 cannot be a label.
		if metric, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, float64(value),
			append(labels, path)...); err == nil {
			m.cached = append(m.cached, metric)
		}
	}
	// Only these label values are exported, because the reason of a move is read from a znode.
	states := []string{"active", "draining", "drained", "unhealthy", "stalled", "absent", "superseded"}
	reasons := []string{"unassigned", "failover", "rebalance", "drain", "stalled", "replicate",
		"restart"}
	t := shardTotals{instances: make(map[string]int), moves: make(map[string]int)}
	for _, s := range groups {
		t.add(s)
	}
	gauge(shardCount, t.shards)
	gauge(shardsDown, t.down)
	gauge(shardsMoving, t.moving)
	gauge(shardsShort, t.short)
	gauge(shardErrors, t.errors)
	for _, state := range states {
		gauge(shardInstances, t.instances[state], state)
	}
	for _, reason := range reasons {
		gauge(shardMoves, t.moves[reason], reason)
	}
}

// LabeledGroups returns the status of the running and stopped groups for [ShardMetrics]. A group
// that every client may read is labeled with its path. The others share the empty label, because
// metrics need no credentials. It omits the groups that it cannot read in time. It returns none on
// an agent, which would have to fetch them, and without a quorum, when their state is unknown.
func (s *Shards) LabeledGroups(ctx context.Context) map[string][]*shard.Status {
	found, tree, err := s.memberGroups(ctx)
	if err != nil || s.isStale() {
		return nil
	}
	privileged := apptier.View{Tree: tiers.As(tree, identity.Super())}
	groups := make(map[string][]*shard.Status)
	for _, g := range found[:min(len(found), maxShardGroups)] {
		status, err := shard.Inspect(ctx, privileged, g.path)
		if err != nil {
			continue
		}
		// Scrapers have no credentials, so a label requires every ancestor to be public too.
		var required []lockStanding
		for path := g.path + tableSuffix; path != "/"; path = tiers.ParentPath(path) {
			required = append(required, lockStanding{Path: path})
		}
		label := ""
		if v, err := checkVisibility(ctx, tree, required); err == nil && len(v.blockers) == 0 {
			label = g.path
		}
		groups[label] = append(groups[label], status)
	}
	return groups
}
