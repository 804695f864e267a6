package httpapi

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/tiers"
)

const (
	// minSampleTTL is the minimum time between two samples, and so the time for which a shard may
	// lack a primary without a warning.
	minSampleTTL = 5 * time.Second
	// maxSampleGap is the time after its expiry for which a sample confirms the next one.
	maxSampleGap = time.Minute
)

// shardHealth summarizes groups for the console's warning. The zero value is ready to use.
//
// Every move leaves its shard without a ready primary for a moment, so a count of unserved shards
// would raise false alarms. A shard counts as failed only in these cases:
//
//   - Its group has stopped, or no instance has capacity for it.
//   - It is unserved in two consecutive samples, and is not waiting for the target of a rebalance
//     or a drain to become ready. A target that fails or misses its deadline ends that exemption.
//
// Likewise, a shard counts as underreplicated only if it lacks a secondary in two consecutive
// samples, and no rebalance or drain is moving it without errors.
//
// Samples are taken on demand, so they cost nothing while no console is open.
type shardHealth struct {
	mu      sync.Mutex // guards the fields below
	samples map[string]groupSample
	until   time.Time // when samples expires
}

// groupSample is the state of one group at one time.
type groupSample struct {
	api.ShardHealth
	suspect map[int]bool // the shards that have failed if the next sample agrees
	short   map[int]bool // the shards that are underreplicated if the next sample agrees
}

// summarize returns the summaries of the groups at the given paths, which are among groups. It
// samples the first maxShardGroups groups through t, and omits those that it cannot read in time.
func (h *shardHealth) summarize(
	ctx context.Context, t tiers.Tier, groups []shardGroup, paths []string,
) (summaries []api.ShardHealth) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !time.Now().Before(h.until) {
		h.sample(ctx, t, groups[:min(len(groups), maxShardGroups)])
	}
	for _, path := range paths {
		if sample, ok := h.samples[path]; ok {
			summaries = append(summaries, sample.ShardHealth)
		}
	}
	return summaries
}

// sample replaces h.samples. The caller must hold h.mu.
func (h *shardHealth) sample(ctx context.Context, t tiers.Tier, groups []shardGroup) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shardMetricsTimeout)
	defer cancel()
	start, previous := time.Now(), h.samples
	if start.Sub(h.until) > maxSampleGap {
		previous = nil
	}
	h.samples = make(map[string]groupSample)
	for _, g := range groups {
		if status, err := shard.Inspect(ctx, apptier.View{Tree: t}, g.path); err == nil {
			h.samples[g.path] = sampleGroup(g, status, previous[g.path])
		}
	}
	h.until = time.Now().Add(max(minSampleTTL, surveyShare*time.Since(start)))
}

// sampleGroup summarizes a status, given the group's previous sample.
func sampleGroup(g shardGroup, s *shard.Status, previous groupSample) groupSample {
	lacksCapacity := make(map[int]bool)
	for _, x := range s.Shortages {
		if x.Reason == "unserved" {
			lacksCapacity[x.Shard] = true
		}
	}

	sample := groupSample{
		Path: g.path, Shards: s.Spec.Shards,
		suspect: make(map[int]bool),
		short:   shortShards(s),
	}
	starting, moving := startingShards(s), movingShards(s)
	for i := range s.Routes {
		n := s.Routes[i].Shard
		switch {
		case s.Routes[i].Token != 0 && !starting[n]:
			sample.Served++
		case !moving[n]:
			sample.suspect[n] = true
			if g.stopped || lacksCapacity[n] || previous.suspect[n] {
				sample.Failed++
			}
		}
		if sample.short[n] && previous.short[n] {
			sample.Underreplicated++
		}
	}
	return sample
}

// shortShards returns the shards that lack a secondary, except those that an ordinary move explains.
func shortShards(s *shard.Status) map[int]bool {
	moving := make(map[int]bool)
	for _, m := range s.Moves {
		moving[m.Shard] = moving[m.Shard] || isOrdinary(&m)
	}
	for _, e := range s.Errors {
		delete(moving, e.Shard)
	}

	short := make(map[int]bool)
	for i := range s.Routes {
		if r := &s.Routes[i]; len(r.Secondaries) < s.Spec.Secondaries && !moving[r.Shard] {
			short[r.Shard] = true
		}
	}
	return short
}

// isOrdinary reports whether m is planned, as opposed to a response to a fault.
func isOrdinary(m *shard.Move) bool { return m.Reason == "rebalance" || m.Reason == "drain" }

// startingShards returns the shards whose primary is not ready yet.
func startingShards(s *shard.Status) map[int]bool {
	starting := make(map[int]bool)
	for _, move := range s.Moves {
		if move.Step == "starting" {
			starting[move.Shard] = true
		}
	}
	return starting
}

// movingShards returns the starting shards that wait for the target of a rebalance or a drain,
// unless a Primary callback of the shard has failed.
func movingShards(s *shard.Status) map[int]bool {
	moving := make(map[int]bool)
	for _, m := range s.Moves {
		if m.Step == "starting" && isOrdinary(&m) {
			moving[m.Shard] = true
		}
	}
	for _, e := range s.Errors {
		if e.Callback == "Primary" {
			delete(moving, e.Shard)
		}
	}
	return moving
}
