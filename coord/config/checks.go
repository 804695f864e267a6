package config

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/tiers"
)

// checks lets the values of one node share their freshness checks, so that an idle value does not
// wake up.
//
// Each value has a timer for its next check. The value whose timer fires first checks itself, and
// then makes a pass over the others, which confirms them and postpones their timers beyond its own.
// It therefore also makes the next pass. No value depends on that: if the passes stop or skip a
// value, its own timer fires long before it becomes stale.
//
// How a pass confirms a value depends on where its route is read:
//
//   - A member delivers watch events before any response that reflects their change. One read
//     therefore confirms every value that has the same contract and has received no event.
//   - At an agent, each cached subtree has its own age, and its events can follow a member's
//     response. The pass therefore reads the Stat of each value, usually from the cache.
//   - No event reports that a znode has become unreadable, and an agent then gets no further events
//     about it. On a route that is not cached, the pass therefore also reads all Stats in one
//     request, unless the tree is unchanged. The values of a Group spare the member that request,
//     and rely on directReadInterval.
type checks struct {
	polling chan struct{} // semaphore: values that wake together share one read

	mu     sync.Mutex
	values map[confirmable]struct{}     // the open values; guarded by mu
	passed map[tiers.Contract]time.Time // the asOf of the latest pass; guarded by mu
}

// confirmable is the part of Value[T] that checks uses, independent of T.
type confirmable interface {
	confirm(c *tiers.Contract, asOf time.Time, zxid tiers.Zxid) *statCheck
	confirmCached(ctx context.Context, c *tiers.Contract)
}

func newChecks() *checks {
	return &checks{
		polling: make(chan struct{}, 1),
		values:  make(map[confirmable]struct{}),
		passed:  make(map[tiers.Contract]time.Time),
	}
}

// checksOf returns the checks that the values of node share. It returns nil for a custom node,
// which has no place for them, so that its values share them only within a Group.
func checksOf(node Node) *checks {
	if g, ok := node.(*Group); ok {
		return g.checks
	}
	return apptier.Local(node.Tier(), newChecks)
}

// add and remove do nothing if s is nil.
func (s *checks) add(v confirmable) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values[v] = struct{}{}
}

func (s *checks) remove(v confirmable) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.values, v)
}

// minPassAdvance is how much newer than the previous pass a check must be to justify another. While
// reads are stale or slow, every value polls, and a pass for each would have quadratic cost. It is
// well below the shortest poll interval.
const minPassAdvance = 100 * time.Millisecond

// beginPass returns the values to confirm after checked has been found current at the time asOf, on
// a route with the contract c. It returns none unless asOf has advanced.
func (s *checks) beginPass(checked confirmable, c *tiers.Contract, asOf time.Time) []confirmable {
	s.mu.Lock()
	defer s.mu.Unlock()
	if asOf.Sub(s.passed[*c]) < minPassAdvance {
		return nil
	}
	s.passed[*c] = asOf
	others := slices.AppendSeq(make([]confirmable, 0, len(s.values)), maps.Keys(s.values))
	return slices.DeleteFunc(others, func(v confirmable) bool { return v == checked })
}

// mayBeCached reports whether an agent may serve the reads of a route from its cache.
func mayBeCached(c *tiers.Contract) bool { return c.MergedEvents && !c.Linearizable }

// maxStatsPerRead limits the size of a request of verifyStats.
const maxStatsPerRead = 1000

// statCheck is the comparison of a value with the Stat of its znode.
type statCheck struct {
	path   string
	finish func(view *tiers.View, err error) // receives the result of the read
}

// verifyStats reads the Stats for all checks together, and finishes each.
func verifyStats(ctx context.Context, t tiers.Tier, all []*statCheck) {
	for batch := range slices.Chunk(all, maxStatsPerRead) {
		q := tiers.Query{Parts: make([]tiers.Part, len(batch))}
		for i, check := range batch {
			q.Parts[i] = tiers.Part{Path: check.path, Want: tiers.WantStat}
		}
		results := make([]tiers.PartResult, len(batch))
		store := func(i int, v tiers.View, err error) { results[i] = tiers.PartResult{View: v, Err: err} }
		_, err := tiers.FollowParts(ctx, t, q, nil, store).Wait(ctx)
		for i, check := range batch {
			if err != nil { // store may still be running
				check.finish(new(tiers.View), err)
			} else {
				check.finish(&results[i].View, results[i].Err)
			}
		}
	}
}
