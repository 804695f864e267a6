package lock

import (
	"cmp"
	"math/bits"
	"slices"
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
	order := make([]int, len(members)) // member indexes, sorted by ID for determinism
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(members[a].id, members[b].id) })

	// Start from the current assignment. If two members list a shard, the first one keeps it.
	taken := make([]bool, n)
	kept := make([][]int, len(members))
	for _, i := range order {
		for _, shard := range slices.Sorted(slices.Values(members[i].has)) {
			if shard >= 0 && shard < n && !taken[shard] && members[i].weight > 0 {
				taken[shard] = true
				kept[i] = append(kept[i], shard)
			}
		}
	}
	quota := quotas(n, members, order, kept)
	for _, i := range order {
		for _, shard := range kept[i][min(len(kept[i]), quota[i]):] {
			taken[shard] = false
		}
		kept[i] = kept[i][:min(len(kept[i]), quota[i])]
	}
	next := 0
	for shard := range n {
		if taken[shard] {
			continue
		}
		for next < len(order) && len(kept[order[next]]) == quota[order[next]] {
			next++
		}
		if next == len(order) {
			break // all weights are zero
		}
		kept[order[next]] = append(kept[order[next]], shard)
	}
	for _, shards := range kept {
		slices.Sort(shards)
	}
	return kept
}

// quotas returns the number of shards that each member gets. Fractional shares are rounded up first
// for members that can thereby keep a current shard, then for those with the largest remainders.
func quotas(n int, members []share, order []int, kept [][]int) []int {
	quota := make([]int, len(members))
	total := uint64(0)
	for _, m := range members {
		total += uint64(max(m.weight, 0))
	}
	if total == 0 {
		return quota
	}
	rest := make([]uint64, len(members))
	left := n
	for i, m := range members {
		hi, lo := bits.Mul64(uint64(n), uint64(max(m.weight, 0)))
		whole, remainder := bits.Div64(hi, lo, total)
		quota[i], rest[i] = int(whole), remainder
		left -= int(whole)
	}
	up := slices.DeleteFunc(slices.Clone(order), func(i int) bool { return rest[i] == 0 })
	slices.SortStableFunc(up, func(a, b int) int {
		if more := cmp.Compare(b2i(len(kept[b]) > quota[b]),
			b2i(len(kept[a]) > quota[a])); more != 0 {
			return more
		}
		return cmp.Compare(rest[b], rest[a])
	})
	// left is the sum of the fractional parts, so it is less than len(up)
	for _, i := range up[:left] {
		quota[i]++
	}
	return quota
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}
