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
type checks struct {
	polling chan struct{} // semaphore: values that wake together share one read

	mu     sync.Mutex
	values map[confirmable]struct{}     // the open values; guarded by mu
	passed map[tiers.Contract]time.Time // the asOf of the latest pass; guarded by mu
}

// confirmable is the part of Value[T] that checks uses, independent of T.
type confirmable interface {
	confirm(ctx context.Context, c *tiers.Contract, asOf time.Time)
}

func newChecks() *checks {
	return &checks{
		polling: make(chan struct{}, 1),
		values:  make(map[confirmable]struct{}),
		passed:  make(map[tiers.Contract]time.Time),
	}
}

// checksOf returns the checks for a value of node. A custom node has no place for them, so its
// values share them only within a Group.
func checksOf(node Node) *checks {
	if g, ok := node.(*Group); ok {
		return g.checks
	}
	if s := apptier.Local(node.Tier(), newChecks); s != nil {
		return s
	}
	return newChecks()
}

func (s *checks) add(v confirmable) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values[v] = struct{}{}
}

func (s *checks) remove(v confirmable) {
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
