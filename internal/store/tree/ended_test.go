package tree

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// checkEndedSet compares e with a model. The runs must be those that every release writes to a
// snapshot: ascending, and as long as possible up to maxRun.
func checkEndedSet(t *testing.T, e *endedSet, model map[uint64]bool) {
	t.Helper()
	var got, want [][2]uint64
	for _, id := range slices.Sorted(maps.Keys(model)) {
		if last := len(want) - 1; last >= 0 && want[last][0]+want[last][1] == id &&
			want[last][1] < maxRun {
			want[last][1]++
		} else {
			want = append(want, [2]uint64{id, 1})
		}
		if !e.has(tiers.SessionID(id)) || e.has(tiers.SessionID(id+1)) != model[id+1] {
			t.Fatalf("has(%d) or has(%d) differs from the model", id, id+1)
		}
	}
	for first, n := range e.runs {
		got = append(got, [2]uint64{first, n})
	}
	if !slices.Equal(got, want) || e.size != uint64(len(model)) {
		t.Fatalf("set has %d IDs in %d runs, want the model's %d IDs in %d runs",
			e.size, len(got), len(model), len(want))
	}
}

func TestClosedSessionSetMatchesModel(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	e, model := newEndedSet(), map[uint64]bool{}
	addRun := func(first, n uint64) {
		if !e.addRun(first, n) {
			t.Fatalf("addRun(%d, %d) = false, want true", first, n)
		}
		for i := range n {
			model[first+i] = true
		}
	}
	mutate := func() {
		for range 20_000 {
			// The ranges cover a page boundary, both ends of the ID space, and a dense page.
			id := []uint64{
				pageIDs - 50 + rnd.Uint64N(100), rnd.Uint64N(100) - 50, 9*pageIDs + rnd.Uint64N(pageIDs),
			}[rnd.IntN(3)]
			switch n := 1 + rnd.Uint64N(5); {
			case rnd.IntN(10) == 0 && id <= math.MaxUint64-n:
				addRun(id, n)
			case rnd.IntN(3) == 0:
				e.remove(tiers.SessionID(id))
				delete(model, id)
			default:
				e.add(tiers.SessionID(id))
				model[id] = true
			}
		}
		e.recount()
	}
	for i := range uint64(3) { // one run that is longer than maxRun and not aligned to pages
		addRun(3*pageIDs+7+i*50_000, 50_000)
	}
	mutate()
	if e.pages[9].bitmap == nil {
		t.Fatal("the dense page is not a bitmap")
	}
	clone, cloneModel := e.clone(), maps.Clone(model)
	mutate()
	checkEndedSet(t, e, model)
	checkEndedSet(t, clone, cloneModel)
	clone.addAll(e)
	maps.Copy(cloneModel, model)
	checkEndedSet(t, clone, cloneModel)
	checkEndedSet(t, e, model)
}

func TestClosedSessionSetIsCompact(t *testing.T) {
	for step, maxBytes := range map[int]int{1: 16, 2: pageIDs / 8, 1000: 512} {
		e := newEndedSet()
		for id := 0; id < pageIDs; id += step {
			e.add(tiers.SessionID(id))
		}
		if p := e.pages[0]; 2*cap(p.edges)+8*cap(p.bitmap) > maxBytes {
			t.Errorf("a page with one ID in %d has %d edges and %d words, want at most %d bytes",
				step, cap(p.edges), cap(p.bitmap), maxBytes)
		}
	}
}

func TestClosedSessionSetRejectsInvalidIDRanges(t *testing.T) {
	for _, run := range [][2]uint64{{5, 0}, {5, maxRun + 1}, {math.MaxUint64 - 1, 3}} {
		if newEndedSet().addRun(run[0], run[1]) {
			t.Errorf("addRun(%d, %d) = true, want false", run[0], run[1])
		}
	}
}
