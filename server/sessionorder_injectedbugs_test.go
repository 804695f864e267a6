package server

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// orderBug is a bug in an agent's Follow.
type orderBug func(
	ctx context.Context, cache flawedCache, q tiers.Query, after *tiers.Pending,
) *tiers.Pending

// flawedCache injects an orderBug into an agent's tier.
type flawedCache struct {
	tiers.Tier
	follow       orderBug
	firstResults *sync.Map // by path
}

func (f flawedCache) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	return f.follow(ctx, f, q, after)
}

func (f flawedCache) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return tiers.FeedOf(f.Tier, q) }
func (f flawedCache) Uncopied() tiers.Tier                       { return tiers.Uncached(f.Tier) }
func (f flawedCache) ReadsParts() bool                           { return tiers.ReadsParts(f.Tier) }

// ignoreLeases hides from the cache that a read comes from a ZooKeeper session.
func ignoreLeases(
	ctx context.Context, cache flawedCache, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	if sideband.IsForClient(ctx) {
		ctx = context.Background()
	}
	return cache.Tier.Follow(ctx, q, after)
}

// rewindForGoCallers answers a Go caller with the first result of its query while no member serves
// the agent. An offline agent may do that to any Go caller that holds no lock.
func rewindForGoCallers(
	ctx context.Context, cache flawedCache, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	p := cache.Tier.Follow(ctx, q, after)
	r, err, done := p.Result()
	if !done || err != nil || sideband.IsForClient(ctx) || q.Want != tiers.WantData {
		return p
	}
	if first, _ := cache.firstResults.LoadOrStore(q.Path, r); r.View.Unchecked {
		return tiers.Completed(first.(tiers.Receipt), nil)
	}
	return p
}

// reportAbsenceAsDeletion fires a deferred watch if the cache lacks its znode.
func reportAbsenceAsDeletion(
	ctx context.Context, cache flawedCache, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	p := cache.Tier.Follow(ctx, q, after)
	r, _, done := p.Result()
	if w := q.Watch; !done || !r.View.Unchecked || w == nil || !w.Rearm || w.ExpectMissing {
		return p
	}
	unwatched := tiers.Query{Path: q.Path, Caller: q.Caller}
	if r, err, _ := cache.Tier.Follow(context.Background(), unwatched, nil).Result(); errors.Is(err, tiers.ErrNoNode) {
		cache.Unwatch(q.Watch.Watcher, q.Path, q.Watch.Scope)
		return tiers.Completed(r, err)
	}
	return p
}

// TestInjectedBugsBreakSessionOrder validates the checks of offline agents: each injected bug causes
// the expected violation within a number of seeds, and the same seed passes without the bug.
func TestInjectedBugsBreakSessionOrder(t *testing.T) {
	longtest.Search(t)
	const maxSeed, olderState = 1000, "a lock holder has read an older state"
	for name, tc := range map[string]struct {
		bug   orderBug
		found string
	}{
		"a ZooKeeper session's lease is ignored": {ignoreLeases, olderState},
		"a Go holder reads an older result":      {rewindForGoCallers, olderState},
		"a missing znode counts as deleted":      {reportAbsenceAsDeletion, "reported a false deletion"},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := uint64(1); seed <= maxSeed; seed++ {
				s := sessionorder.NewScenario(seed)
				expected := func(v string) bool { return strings.Contains(v, tc.found) }
				if !s.HasOfflineAgents() || !slices.ContainsFunc(orderViolations(t, s, tc.bug), expected) {
					continue
				}
				if violations := orderViolations(t, s, nil); len(violations) > 0 {
					t.Errorf("seed %d, without the bug: %s", seed, violations[0])
				}
				t.Logf("found by seed %d", seed)
				return
			}
			t.Errorf("no seed up to %d has produced the violation %q", maxSeed, tc.found)
		})
	}
}

// orderViolations runs a scenario whose agents have the given bug, which may be nil.
func orderViolations(t *testing.T, s sessionorder.Scenario, bug orderBug) (violations []string) {
	faketime.Test(t, func(t *testing.T) {
		nodes := newSimulation(t, s, func(cfg *agent.Config) {
			if bug != nil {
				cfg.Network.(*clustertest.Machine).WrapTier = func(cache tiers.Tier) tiers.Tier {
					return flawedCache{cache, bug, new(sync.Map)}
				}
			}
		})
		violations = sessionorder.Violations(t, s, nodes)
	})
	return violations
}
