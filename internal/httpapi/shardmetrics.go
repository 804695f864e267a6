package httpapi

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/shard"
)

const (
	maxShardGroups      = 100 // groups that have metrics; the first ones by path
	shardMetricsTTL     = 5 * time.Second
	shardMetricsTimeout = 2 * time.Second
)

var (
	shardCount = shardDesc("shards", "Number of shards in a group.")
	shardsDown = shardDesc("unavailable_shards",
		"Number of shards without a primary, or whose primary is not ready.")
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
	Groups func(context.Context) map[string]*shard.Status // by path

	mu     sync.Mutex // guards the fields below
	cached []prometheus.Metric
	until  time.Time
}

// Describe implements prometheus.Collector.
func (m *ShardMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{shardCount, shardsDown, shardsShort, shardInstances,
		shardMoves, shardErrors} {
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
		for path, status := range m.Groups(ctx) {
			m.addGroup(path, status)
		}
		m.until = time.Now().Add(shardMetricsTTL)
	}
	for _, metric := range m.cached {
		ch <- metric
	}
}

func (m *ShardMetrics) addGroup(path string, s *shard.Status) {
	gauge := func(d *prometheus.Desc, value int, labels ...string) {
		// A path that is not valid UTF-8 cannot be a label.
		if metric, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, float64(value),
			append(labels, path)...); err == nil {
			m.cached = append(m.cached, metric)
		}
	}
	// Only these label values are exported, because the reason of a move is read from a znode.
	states := []string{"active", "draining", "drained", "unhealthy", "stalled", "absent", "superseded"}
	reasons := []string{"unassigned", "failover", "rebalance", "drain", "stalled", "replicate"}
	instances, moves, starting := make(map[string]int), make(map[string]int), make(map[int]bool)
	for i := range s.Instances {
		instances[s.Instances[i].State]++
	}
	for _, move := range s.Moves {
		moves[move.Reason]++
		starting[move.Shard] = starting[move.Shard] || move.Step == "starting"
	}
	down, short := 0, 0
	for i := range s.Routes {
		r := &s.Routes[i]
		copies := len(r.Secondaries)
		if r.Token != 0 {
			copies++
		}
		if r.Token == 0 || starting[r.Shard] {
			down++
		}
		if copies <= s.Spec.Secondaries {
			short++
		}
	}
	gauge(shardCount, s.Spec.Shards)
	gauge(shardsDown, down)
	gauge(shardsShort, short)
	gauge(shardErrors, len(s.Errors))
	for _, state := range states {
		gauge(shardInstances, instances[state], state)
	}
	for _, reason := range reasons {
		gauge(shardMoves, moves[reason], reason)
	}
}

// PublicGroups returns the status of the running groups that every client may read. It omits the
// groups that it cannot read in time. On an agent, which would have to fetch them, it returns none.
func (s *Shards) PublicGroups(ctx context.Context) map[string]*shard.Status {
	find, tree := s.Locks.find.Load(), s.tree.Load()
	if find == nil || find.within != nil || tree == nil {
		return nil
	}
	found, err := find.at(ctx, "")
	if err != nil {
		return nil
	}
	running := make(map[string]bool)
	for _, path := range found.paths {
		if group, _, ok := strings.Cut(path, coordinatorSuffix+"/"); ok {
			running[group] = true
		}
	}
	var candidates []lock.Standing
	for _, path := range slices.Sorted(maps.Keys(running)) {
		candidates = append(candidates, lock.Standing{Path: path})
	}
	readable, _, err := filterReadableLocks(ctx, tree.tier,
		candidates[:min(len(candidates), maxShardGroups)])
	if err != nil {
		return nil
	}
	groups := make(map[string]*shard.Status)
	for i := range readable {
		if status, err := shard.Inspect(ctx, tree, readable[i].Path); err == nil {
			groups[readable[i].Path] = status
		}
	}
	return groups
}
