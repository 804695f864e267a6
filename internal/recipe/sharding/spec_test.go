package sharding

import (
	"fmt"
	"slices"
	"testing"
)

// The test vectors are published in docs/sharding.md.
func TestShardOfMatchesTestVectorsAndSpreadsKeys(t *testing.T) {
	got := []int{ShardOf("", 10_000), ShardOf("a", 10_000), ShardOf("foobar", 10_000)}
	if !slices.Equal(got, []int{641, 864, 233}) {
		t.Errorf("test vectors = %v, want [641 864 233]", got)
	}
	counts := make([]int, 64)
	for i := range 64_000 {
		counts[ShardOf(fmt.Sprint("user-", i), 64)]++
	}
	if slices.Min(counts) < 850 || slices.Max(counts) > 1150 {
		t.Errorf("keys per shard = %v, want 850 to 1150 each", counts)
	}
}
