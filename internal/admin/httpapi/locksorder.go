package httpapi

import (
	"cmp"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/api"
)

// maxShardWaits is the number of a shard group's locks with waiters that compete equally with other
// locks for a place in a truncated list.
const maxShardWaits = 10

// shardGroupOf returns the group of a shard's lock, which is at GROUP/shards/NUMBER.
func shardGroupOf(path string) (group string, ok bool) {
	dir := strings.TrimRight(path, "0123456789")
	if dir == path {
		return "", false
	}
	return strings.CutSuffix(dir, tableSuffix+"/")
}

// compareLocks sorts the longest wait first. Locks without waiters follow, those of shards last.
func compareLocks(a, b api.Lock) int {
	if len(a.Waiting) > 0 && len(b.Waiting) > 0 {
		return a.Waiting[0].Since.Compare(b.Waiting[0].Since)
	}
	class := func(l *api.Lock) int {
		if len(l.Waiting) > 0 {
			return 0
		}
		if _, ok := shardGroupOf(l.Path); ok {
			return 2
		}
		return 1
	}
	return cmp.Compare(class(&a), class(&b))
}

// truncateLocks returns up to limit of the sorted locks, in the same order. One shard group can
// have thousands of locks, even with waiters, so groups take turns to fill the places that the
// other locks leave.
func truncateLocks(sorted []api.Lock, limit int) []api.Lock {
	if len(sorted) <= limit {
		return sorted
	}
	indexes := make([]int, len(sorted))
	turn := make([]int, len(sorted)) // 0 for the locks that take precedence
	seen := make(map[string]int)     // by group
	for i := range sorted {
		indexes[i] = i
		if group, ok := shardGroupOf(sorted[i].Path); ok {
			seen[group]++
			if len(sorted[i].Waiting) == 0 || seen[group] > maxShardWaits {
				turn[i] = seen[group]
			}
		}
	}
	slices.SortStableFunc(indexes, func(a, b int) int { return cmp.Compare(turn[a], turn[b]) })
	slices.Sort(indexes[:limit])

	kept := make([]api.Lock, 0, limit)
	for _, i := range indexes[:limit] {
		kept = append(kept, sorted[i])
	}
	return kept
}
