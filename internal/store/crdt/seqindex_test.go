package crdt

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// The index stays sorted, and no chunk outgrows maxChunk, which bounds the cost of an update.
func TestSeqIndexMatchesModelInBoundedChunks(t *testing.T) {
	const span = 20 * maxChunk
	random := rand.New(rand.NewPCG(1, 2))
	var x seqIndex
	model := make(map[uint64]bool)
	for _, removals := range []float64{0, 0.3, 1, 0.5, 1} {
		for range 4 * span {
			if seq := 1 + random.Uint64N(span); random.Float64() < removals {
				x.remove(seq)
				delete(model, seq)
			} else {
				x.set(&Record{Seq: seq})
				model[seq] = true
			}
		}
		for _, from := range []uint64{0, random.Uint64N(span), span} {
			var got []uint64
			for r := range x.after(from) {
				got = append(got, r.Seq)
			}
			want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)),
				func(seq uint64) bool { return seq <= from })
			if !slices.Equal(got, want) {
				t.Fatalf("after(%d) = %v, want %v", from, got, want)
			}
		}
		for _, c := range x.chunks {
			if len(c) == 0 || len(c) > maxChunk {
				t.Fatalf("a chunk has %d records, want 1 to %d", len(c), maxChunk)
			}
		}
	}
}
