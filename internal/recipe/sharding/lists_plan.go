package sharding

import (
	"iter"
	"math"
	"slices"
	"strings"
	"time"
)

// share describes one member as an input to the shard assignment.
type share struct {
	id     string
	weight int   // a member with weight 0 gets no shards
	has    []int // the shards currently assigned to the member
}

// assign distributes the shards 0 to n-1 and returns a sorted shard list for each member, in the
// order of members. The assignment is deterministic and does not depend on that order.
//
// The result is balanced: each member gets n*weight/totalWeight shards, rounded down or up. It is
// also sticky: as many shards as possible stay with their current member. A balanced assignment is
// therefore unchanged, and a member that joins or leaves moves only the shards that it gains or
// loses. If all weights are zero, no shard is assigned.
func assign(n int, members []share) [][]int {
	p := newPlanner(Spec{Shards: n}, nil)
	p.observed = completedObserver{p}
	byID := func(a, b share) int { return strings.Compare(a.id, b.id) }
	for _, m := range slices.SortedFunc(slices.Values(members), byID) {
		p.setInstance(m.id, participant{weight: m.weight, maxMoves: math.MaxInt})
		for _, shard := range slices.Sorted(slices.Values(m.has)) {
			// If two members list a shard, the first one keeps it.
			if shard >= 0 && shard < n && m.weight > 0 && p.shards[shard].primary == nil {
				p.edit(shard, func(s *placement) {
					s.primary = p.addCopy(shard, p.instances[m.id]).instance
				})
			}
		}
	}
	p.plan(time.Time{})
	lists := make([][]int, len(members))
	for i, m := range members {
		lists[i] = slices.Sorted(slices.Values(p.instances[m.id].held.list))
	}
	return lists
}

// completedObserver is an observer that tells the planner that every step of a shard move is
// already complete, so that one call to plan yields the final assignment.
type completedObserver struct{ p *planner }

func (o completedObserver) holder(shard int) string {
	if in := o.p.shards[shard].primary; in != nil {
		return in.id
	}
	return ""
}

func (o completedObserver) Loaded(shard int, id string) bool {
	return o.p.shards[shard].copyOn(o.p.instances[id]) != nil
}

func (completedObserver) Serving(int) bool              { return true }
func (completedObserver) everServed(int) bool           { return true }
func (completedObserver) loadedBy(int) iter.Seq[string] { return func(func(string) bool) {} }
