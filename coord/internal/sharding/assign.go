package sharding

import (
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
	p.observed = instantly{p}
	byID := func(a, b share) int { return strings.Compare(a.id, b.id) }
	for _, m := range slices.SortedFunc(slices.Values(members), byID) {
		p.setInstance(m.id, Record{Weight: m.weight, MaxMoves: math.MaxInt})
		for _, shard := range slices.Sorted(slices.Values(m.has)) {
			// If two members list a shard, the first one keeps it.
			if shard >= 0 && shard < n && m.weight > 0 && p.shards[shard].primary == nil {
				p.promote(shard, p.instances[m.id], "")
			}
		}
	}
	p.plan(time.Time{})
	lists := make([][]int, len(members))
	for i, m := range members {
		lists[i] = slices.Sorted(slices.Values(p.instances[m.id].primaries.list))
	}
	return lists
}

// instantly is an observer that tells the planner that every step of a shard move is already
// complete, so that one call to plan yields the final assignment.
type instantly struct{ p *planner }

func (o instantly) holder(shard int) string { return o.p.shards[shard].primary.id }
func (instantly) Warm(int, string) bool     { return true }
