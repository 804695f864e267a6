package discovery

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// A pool has what a map has, after any changes, and so do the pools before it.
func TestPool(t *testing.T) {
	for seed := range uint64(20) {
		dice := rand.New(rand.NewPCG(seed, 1))
		p, want := new(pool), make(map[string]*Instance)
		most := 1 << (seed % 13)
		for range 60 {
			was, before := p, maps.Clone(want)
			e := p.edit()
			for range dice.IntN(most) + 1 {
				id := fmt.Sprint(dice.IntN(most))
				if dice.IntN(3) == 0 {
					e.remove(id)
					delete(want, id)
					continue
				}
				i := &Instance{ID: id, Weight: 1}
				if seed%2 == 0 || dice.IntN(50) == 0 {
					i.Weight = []float64{0.001, 1, 1, 2, 1000}[dice.IntN(5)]
					i.Load = float64(dice.IntN(2))
				}
				e.put(i)
				want[id] = i
			}
			p = e.done()
			checkPool(t, p, want)
			checkPool(t, was, before)
			changed := maps.Clone(before)
			compare(was, p, func(was, is *Instance) {
				if is == nil {
					delete(changed, was.ID)
				} else {
					changed[is.ID] = is
				}
				if was == is || was != nil && before[was.ID] != was {
					t.Errorf("%v has become %v", was, is)
				}
			})
			if !maps.Equal(changed, want) {
				t.Fatal("what compare tells does not make the one of the other")
			}
		}
	}
}

func checkPool(t *testing.T, p *pool, want map[string]*Instance) {
	t.Helper()
	if p.count != len(want) {
		t.Fatalf("%d instances, want %d", p.count, len(want))
	}
	is := func(l *leaf, n int) *Instance { return l.all[n] }
	n, sum := uint64(0), uint64(0)
	for _, id := range slices.Sorted(maps.Keys(want)) {
		i := want[id]
		l, at := p.at(n)
		if l.load(at) != loadOf(i) {
			t.Fatalf("the load of %s is %d", id, l.load(at))
		}
		if l.all[at] != i || p.get(id) != i || !p.even &&
			(is(p.atWeight(sum)) != i || is(p.atWeight(sum+i.share()-1)) != i) {
			t.Fatalf("%s is not at %d and %d", id, n, sum)
		}
		n, sum = n+1, sum+i.share()
	}
	if p.sum != sum || p.get("x") != nil {
		t.Fatalf("the weights are %d, want %d", p.sum, sum)
	}
	for _, l := range p.leaves {
		if len(l.all) == 0 || len(l.all) > maxLeaf {
			t.Fatalf("a leaf of %d", len(l.all))
		}
	}
}

// calls counts who gets n calls.
func calls(t *testing.T, s *Set, n int) map[string]int {
	t.Helper()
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

// near tells whether got is want, give or take a part of it.
func near(got, want int, part float64) bool {
	return float64(got) >= float64(want)*(1-part) && float64(got) <= float64(want)*(1+part)
}

func TestPickByWeight(t *testing.T) {
	all := []Instance{{ID: "a"}, {ID: "b", Weight: 2}, {ID: "c", Weight: 0.1},
		{ID: "d", State: Draining}, {ID: "e", State: Critical}, {ID: "f", State: Warning}}
	got := calls(t, NewSet(all), 4100)
	if !near(got["a"], 1000, 0.01) || !near(got["b"], 2000, 0.01) || !near(got["c"], 100, 0.05) ||
		got["d"]+got["e"] != 0 || !near(got["f"], 1000, 0.01) {
		t.Errorf("by weight: %v", got)
	}
	got = calls(t, NewSet(all, PickBy(RoundRobin)), 400)
	if got["a"] != 100 || got["b"] != 100 || got["c"] != 100 || got["f"] != 100 {
		t.Errorf("in turn: %v", got)
	}
	if got = calls(t, NewSet([]Instance{{ID: "a"}, {ID: "b"}, {ID: "c"}}), 300); got["a"] != 100 ||
		got["b"] != 100 {
		t.Errorf("equal weights: %v", got)
	}
	if i, err := NewSet(all[3:5]).Pick(); err == nil {
		t.Errorf("Pick returned %v, although no instance is ready", i)
	}
	if i, err := NewSet(nil).Pick(); err == nil {
		t.Errorf("nobody is there, and %v gets a call", i)
	}
}

// In a large service, light instances get their part as well.
func TestPickByWeightAmongMany(t *testing.T) {
	var all []Instance
	for n := range 1000 {
		all = append(all, Instance{ID: fmt.Sprint(n), Weight: []float64{1, 0.1, 3}[n%3]})
	}
	got := calls(t, NewSet(all), 1_000_000)
	sum := 334*1 + 333*0.1 + 333*3.0
	for _, i := range all {
		if want := int(i.Weight * 1_000_000 / sum); !near(got[i.ID], want, 0.1) {
			t.Fatalf("one of weight %v got %d calls, want %d", i.Weight, got[i.ID], want)
		}
	}
}

func TestPickByLoad(t *testing.T) {
	var all []Instance
	for n := range 10 {
		all = append(all, Instance{ID: fmt.Sprint(n), Load: float64(n) / 10})
	}
	got := calls(t, NewSet(all, PickBy(LeastLoaded)), 10000)
	// Of two at random, it is the least loaded with the chance 19 of 100, the next 17, and so on.
	for n := range 10 {
		if want := 1900 - 200*n; !near(got[fmt.Sprint(n)], want, 0.25) {
			t.Errorf("%d gets %d of 10000 calls, want about %d", n, got[fmt.Sprint(n)], want)
		}
	}
}

func TestPickInZone(t *testing.T) {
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
		want float64 // the part of the calls that stays in zone a
	}{
		{zones(10, 10, 10), 1}, {zones(7, 10, 10), 1}, {zones(10, 50, 0), 0.5},
		{zones(1, 10, 10), 1.5 * 3 / 21}, {zones(0, 10, 10), 0}, {zones(3, 0, 0), 1},
	} {
		stays := 0
		for id, n := range calls(t, NewSet(x.all, InZone("a")), 10000) {
			if id[0] == 'a' {
				stays += n
			}
		}
		if !near(stays, int(10000*x.want), 0.03) {
			t.Errorf("%d instances: %d of 10000 calls stay, want %v", len(x.all), stays, x.want)
		}
	}
}
