package disk

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// The cache must agree with a model log under appends, overwrites and gaps.
func TestEntryCacheMatchesStoredLog(t *testing.T) {
	buffer := make([]byte, recentBytes)
	for seed := range longtest.PickQuick[uint64](25, 100) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var r entryCache
		stored, last := map[uint64]raft.Log{}, uint64(0)
		for step := range 200 {
			switch k := rng.IntN(20); {
			case k == 0:
				r.reset()
			case k == 1: // a snapshot installation leaves a gap
				r.reset()
				clear(stored)
				last += uint64(rng.IntN(1000))
			default:
				begin := last + 1
				if k == 2 && last > 0 {
					begin -= min(last, uint64(rng.IntN(20))) // another leader's entries
				}
				var xs []*raft.Log
				for i := range uint64(1 + rng.IntN(9)) {
					size := rng.IntN(100)
					if k == 3 {
						size = rng.IntN(recentBytes)
					}
					x := raft.Log{Index: begin + i, Term: uint64(step), Data: buffer[:size]}
					xs = append(xs, &x)
					stored[x.Index] = x
				}
				for i := begin + uint64(len(xs)); i <= last; i++ {
					delete(stored, i)
				}
				last = begin + uint64(len(xs)) - 1
				r.add(xs)
				var x raft.Log
				if !r.get(last, &x) {
					t.Fatalf("seed %d, step %d: the last entry is not cached", seed, step)
				}
			}
			sum := 0
			for i := range last + 10 {
				var x raft.Log
				if !r.get(i, &x) {
					continue
				}
				sum += len(x.Data)
				if want := stored[i]; fmt.Sprint(
					x.Index, x.Term, len(x.Data),
				) != fmt.Sprint(
					want.Index, want.Term, len(want.Data),
				) {
					t.Fatalf("seed %d, step %d: entry %d has term %d, want %d and the stored size",
						seed, step, i, x.Term, want.Term)
				}
			}
			if sum != r.bytes || sum > recentBytes && r.first != r.last {
				t.Fatalf("seed %d, step %d: %d bytes are cached and %d counted, want them equal and within the limit",
					seed, step, sum, r.bytes)
			}
		}
	}
}
