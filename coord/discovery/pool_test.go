package discovery

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// A pool is a copy-on-write set of instances. Random edits must give the same result as on a map,
// and leave the previous version unchanged.
func TestPoolMatchesMapAndPreservesOldVersions(t *testing.T) {
	for seed := range longtest.PickQuick[uint64](11, 20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		p, want := new(pool), make(map[string]*Instance)
		maxIDs := 1 << (seed % 13)
		for range 60 {
			old, before := p, maps.Clone(want)
			e := p.edit()
			for range rng.IntN(maxIDs) + 1 {
				id := fmt.Sprint(rng.IntN(maxIDs))
				if rng.IntN(3) == 0 {
					e.remove(id)
					delete(want, id)
					continue
				}
				i := &Instance{ID: id, Weight: 1}
				if seed%2 == 0 || rng.IntN(50) == 0 {
					i.Weight = []float64{0.001, 1, 1, 2, 1000}[rng.IntN(5)]
					i.Load = float64(rng.IntN(2))
				}
				e.put(i)
				want[id] = i
			}
			p = e.done()
			checkPool(t, p, want)
			checkPool(t, old, before)
			changed := maps.Clone(before)
			compare(old, p, func(old, cur *Instance) {
				if cur == nil {
					delete(changed, old.ID)
				} else {
					changed[cur.ID] = cur
				}
				if old == cur || old != nil && before[old.ID] != old {
					t.Errorf("compare reported %v -> %v, want a change of an instance in the old pool",
						old, cur)
				}
			})
			if !maps.Equal(changed, want) {
				t.Fatalf("applying the differences from compare gives %v, want %v", changed, want)
			}
		}
	}
}

func checkPool(t *testing.T, p *pool, want map[string]*Instance) {
	t.Helper()
	if p.count != len(want) {
		t.Fatalf("count = %d, want %d", p.count, len(want))
	}
	instanceAt := func(l *leaf, n int) *Instance { return l.all[n] }
	n, sum := uint64(0), uint64(0)
	for _, id := range slices.Sorted(maps.Keys(want)) {
		i := want[id]
		l, at := p.at(n)
		if l.load(at) != loadOf(i) {
			t.Fatalf("load of %s = %d, want %d", id, l.load(at), loadOf(i))
		}
		if l.all[at] != i || p.get(id) != i || !p.even &&
			(instanceAt(p.atWeight(sum)) != i || instanceAt(p.atWeight(sum+i.share()-1)) != i) {
			t.Fatalf("%s is not at index %d and cumulative weight %d", id, n, sum)
		}
		n, sum = n+1, sum+i.share()
	}
	if p.sum != sum || p.get("x") != nil {
		t.Fatalf("total weight = %d, want %d", p.sum, sum)
	}
	for _, l := range p.leaves {
		if len(l.all) == 0 || len(l.all) > maxLeaf {
			t.Fatalf("leaf size = %d, want 1 to %d", len(l.all), maxLeaf)
		}
	}
}

// countPicks calls Pick n times and counts the results by ID. It starts at fixed positions, so
// that the counts are reproducible.
func countPicks(t *testing.T, s *Set, n int) map[string]int {
	t.Helper()
	s.choice.next.Store(0)
	s.choice.near.Store(0)
	s.choice.turn.Store(0)
	got := make(map[string]int)
	for range n {
		i, err := s.Pick()
		if err != nil {
			t.Fatal(err)
		}
		got[i.ID]++
	}
	return got
}

// near reports whether got is within a relative tolerance of want.
func near(got, want int, tolerance float64) bool {
	return float64(got) >= float64(want)*(1-tolerance) && float64(got) <= float64(want)*(1+tolerance)
}

func TestPickSelectsReadyInstancesInProportionToWeight(t *testing.T) {
	all := []Instance{{ID: "a"}, {ID: "b", Weight: 2}, {ID: "c", Weight: 0.1},
		{ID: "d", State: Draining}, {ID: "e", State: Critical}, {ID: "f", State: Warning}}
	got := countPicks(t, NewSet(all), 4100)
	if !near(got["a"], 1000, 0.01) || !near(got["b"], 2000, 0.01) || !near(got["c"], 100, 0.05) ||
		got["d"]+got["e"] != 0 || !near(got["f"], 1000, 0.01) {
		t.Errorf("weighted picks = %v, want about a:1000 b:2000 c:100 f:1000", got)
	}
	got = countPicks(t, NewSet(all, PickBy(RoundRobin)), 400)
	if got["a"] != 100 || got["b"] != 100 || got["c"] != 100 || got["f"] != 100 {
		t.Errorf("round-robin picks = %v, want 100 each for a, b, c and f", got)
	}
	if got = countPicks(t, NewSet([]Instance{{ID: "a"}, {ID: "b"}, {ID: "c"}}), 300); got["a"] != 100 ||
		got["b"] != 100 {
		t.Errorf("picks with equal weights = %v, want 100 each", got)
	}
	if i, err := NewSet(all[3:5]).Pick(); err == nil {
		t.Errorf("Pick returned %v, although no instance is ready", i)
	}
	if i, err := NewSet(nil).Pick(); err == nil {
		t.Errorf("Pick() on an empty set = %v, want an error", i)
	}
}

func TestFirstPicksOfNewSetsAreBalanced(t *testing.T) {
	const sets = 4000
	const tolerance = 0.25 // at least seven standard deviations
	for _, tc := range []struct {
		name   string
		all    []Instance
		option Option
		want   map[string]int
	}{
		{"equal weights", []Instance{{ID: "a"}, {ID: "b"}}, PickBy(Weighted),
			map[string]int{"a": 2000, "b": 2000}},
		{"weights", []Instance{{ID: "a"}, {ID: "b", Weight: 3}}, PickBy(Weighted),
			map[string]int{"a": 1000, "b": 3000}},
		{"round robin", []Instance{{ID: "a"}, {ID: "b", Weight: 3}}, PickBy(RoundRobin),
			map[string]int{"a": 2000, "b": 2000}},
		{"least loaded", []Instance{{ID: "a", Load: 1}, {ID: "b"}}, PickBy(LeastLoaded),
			map[string]int{"a": 1000, "b": 3000}},
		{"local zone", []Instance{{ID: "a", Zone: "x"}, {ID: "b", Zone: "x"}, {ID: "c"}}, InZone("x"),
			map[string]int{"a": 2000, "b": 2000, "c": 0}},
		{"small local zone", []Instance{{ID: "a", Zone: "x"}, {ID: "b", Weight: 5}}, InZone("x"),
			map[string]int{"a": 2000, "b": 2000}},
	} {
		got := make(map[string]int)
		for range sets {
			i, err := NewSet(tc.all, tc.option).Pick()
			if err != nil {
				t.Fatal(err)
			}
			got[i.ID]++
		}
		for id, want := range tc.want {
			if !near(got[id], want, tolerance) {
				t.Errorf("%s: first picks of %s = %d of %d, want about %d", tc.name, id, got[id],
					sets, want)
			}
		}
	}
}

func TestPickByWeightIsFairInLargeService(t *testing.T) {
	var all []Instance
	for n := range 1000 {
		all = append(all, Instance{ID: fmt.Sprint(n), Weight: []float64{1, 0.1, 3}[n%3]})
	}
	got := countPicks(t, NewSet(all), 1_000_000)
	sum := 334*1 + 333*0.1 + 333*3.0
	for _, i := range all {
		if want := int(i.Weight * 1_000_000 / sum); !near(got[i.ID], want, 0.1) {
			t.Fatalf("picks of an instance with weight %v = %d, want about %d",
				i.Weight, got[i.ID], want)
		}
	}
}

func TestPickPrefersLessLoadedInstances(t *testing.T) {
	var all []Instance
	for n := range 10 {
		all = append(all, Instance{ID: fmt.Sprint(n), Load: float64(n) / 10})
	}
	got := countPicks(t, NewSet(all, PickBy(LeastLoaded)), 10000)
	// Pick takes the less loaded of two random instances, so the least loaded has a probability of
	// 19%, the next 17%, and so on.
	for n := range 10 {
		if want := 1900 - 200*n; !near(got[fmt.Sprint(n)], want, 0.25) {
			t.Errorf("picks of instance %d = %d of 10000, want about %d",
				n, got[fmt.Sprint(n)], want)
		}
	}
}

func TestPickPrefersLocalZoneAndSpillsOverIfItIsSmall(t *testing.T) {
	zones := func(a, b, c int) (all []Instance) {
		for zone, n := range map[string]int{"a": a, "b": b, "c": c} {
			for k := range n {
				all = append(all, Instance{ID: fmt.Sprint(zone, k), Zone: zone})
			}
		}
		return all
	}
	for _, x := range []struct {
		all  []Instance
		want float64 // the fraction of picks in zone a
	}{
		{zones(10, 10, 10), 1}, {zones(7, 10, 10), 1}, {zones(10, 50, 0), 0.5},
		{zones(1, 10, 10), 1.5 * 3 / 21}, {zones(0, 10, 10), 0}, {zones(3, 0, 0), 1},
	} {
		local := 0
		for id, n := range countPicks(t, NewSet(x.all, InZone("a")), 10000) {
			if id[0] == 'a' {
				local += n
			}
		}
		if !near(local, int(10000*x.want), 0.03) {
			t.Errorf("%d instances: picks in zone a = %d of 10000, want a fraction of %v",
				len(x.all), local, x.want)
		}
	}
}
