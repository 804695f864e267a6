package duequeue

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"testing"
)

func TestQueueMatchesSortedMap(t *testing.T) {
	var q Queue
	model, rng := map[string]Key{}, rand.New(rand.NewPCG(1, 2))
	for step := range int64(3000) {
		path := strconv.Itoa(rng.IntN(100))
		if rng.IntN(3) == 0 {
			q.Remove(path)
			delete(model, path)
		} else {
			model[path] = Key{At: rng.Int64N(20), Order: step}
			q.Set(path, model[path])
		}
		at := rng.Int64N(22) - 1
		want := slices.SortedFunc(maps.Keys(model), func(a, b string) int {
			return cmp.Or(cmp.Compare(model[a].At, model[b].At), cmp.Compare(model[a].Order, model[b].Order))
		})
		want = slices.DeleteFunc(want, func(path string) bool { return model[path].At > at })
		var got []string
		for path := range q.Due(at) {
			got = append(got, path)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("step %d: Due(%d) = %v, want %v", step, at, got, want)
		}
		if first, ok := q.First(at); ok != (len(want) > 0) || ok && first != want[0] {
			t.Fatalf("step %d: First(%d) = %q, %v; want the first of %v", step, at, first, ok, want)
		}
	}
}

func TestEntryBytesEstimatesMemory(t *testing.T) {
	const n = 150_000
	paths := make([]string, n)
	for i := range paths {
		paths[i] = strconv.Itoa(i)
	}
	heapBytes := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	var q Queue
	before := heapBytes()
	for _, path := range paths {
		q.Set(path, Key{})
	}
	if got := (heapBytes() - before) / q.Len(); got < EntryBytes*3/4 || got > EntryBytes*5/4 {
		t.Errorf("a path takes %d bytes, want about %d", got, EntryBytes)
	}
	runtime.KeepAlive(paths)
}
