package crdt

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

type pathAndOwner struct {
	path  string
	owner int64
}

// mapModel holds the greatest record of each path and owner.
type mapModel map[pathAndOwner]*Record

func (model mapModel) check(t *testing.T, m *Map, when string, hidden func(*Record) bool) {
	t.Helper()
	byPath, tombstones := make(map[string][]*Record), 0
	listed := make(map[*Record]int)
	m.All(func(r *Record) bool { listed[r]++; return true })
	for key, r := range model {
		byPath[key.path] = append(byPath[key.path], r)
		if r.Deleted {
			tombstones++
		}
		if got := m.Of(key.path, key.owner); got != r {
			t.Fatalf("%s: Of(%v) = %+v, want %+v", when, key, got, r)
		}
		if listed[r] != 1 {
			t.Fatalf("%s: All lists %+v %d times, want once", when, r, listed[r])
		}
	}
	if m.Len() != len(model) || m.Tombstones() != tombstones {
		t.Fatalf("%s: Len and Tombstones = %d and %d, want %d and %d",
			when, m.Len(), m.Tombstones(), len(model), tombstones)
	}
	for path, rs := range byPath {
		if got, want := m.Get(path), slices.MaxFunc(rs, (*Record).Compare); got != want {
			t.Fatalf("%s: Get(%s) = %+v, want %+v", when, path, got, want)
		}
		var visible *Record
		for _, r := range rs {
			if !r.Deleted && !hidden(r) && (visible == nil || r.Outranks(visible)) {
				visible = r
			}
		}
		got := m.Shown(path, hidden)
		if got.Record != visible {
			t.Fatalf("%s: Shown(%s) = %+v, want %+v", when, path, got.Record, visible)
		}
		if visible != nil && len(rs) == 1 && got != (Shown{visible, visible.Created, visible.Changed}) {
			t.Fatalf("%s: Shown(%s) = %+v, want the clocks of its only record", when, path, got)
		}
	}
}

func TestMapMatchesModelThroughMergesAndDrops(t *testing.T) {
	hidden := func(r *Record) bool { return r.Session == 2 }
	for seed := range uint64(40) {
		m, model := New(), make(mapModel)
		for _, r := range randomRecords(rand.New(rand.NewPCG(seed, 0)), true) {
			key := pathAndOwner{r.Path, r.Owner()}
			wins := model[key] == nil || r.Compare(model[key]) > 0
			if got := m.Merge(r); got != wins {
				t.Fatalf("seed %d: Merge(%+v) = %v, want %v", seed, r, got, wins)
			}
			if wins {
				model[key] = r
			}
		}
		model.check(t, m, fmt.Sprint("seed ", seed), hidden)

		before := make(map[string]Shown) // the visible znodes, and /0 as an implicit parent
		for key := range model {
			if s := m.Shown(key.path, hidden); s.Record != nil || key.path == "/0" {
				before[key.path] = s
			}
		}
		m.Discard(func(path string) (*Record, bool) {
			s, exists := before[path]
			return s.Record, exists
		}, func(*Record, uint64) bool { return true })
		maps.DeleteFunc(model, func(key pathAndOwner, r *Record) bool {
			_, exists := before[key.path]
			return r.Deleted && (!exists || m.Of(key.path, key.owner) == nil)
		})
		model.check(t, m, fmt.Sprint("seed ", seed, " after Drop"), hidden)
		for path, want := range before {
			if got := m.Shown(path, hidden); got != want {
				t.Fatalf("seed %d: Shown(%s) after Drop = %+v, want %+v", seed, path, got, want)
			}
		}
	}
}

func TestClockFollowsOnlyRecordsWithinLimit(t *testing.T) {
	m, o := New(), Origin{"m", 1}
	m.Limit(100)
	m.Merge(&Record{Path: "/a", Origin: o, Seq: 1, Clock: 100})
	m.Merge(&Record{Path: "/b", Origin: o, Seq: 2, Clock: 500})
	if got := m.Tick(10); got != 101 {
		t.Errorf("Tick after records at and beyond the limit = %d, want 101", got)
	}
	m.Limit(50)
	if got := m.Tick(10); got != 10 {
		t.Errorf("Tick after the system clock was set back = %d, want 10", got)
	}
}

func TestDeltaStopsAtItsLimit(t *testing.T) {
	m, o := New(), Origin{"m", 1}
	for seq := uint64(1); seq <= 5; seq++ {
		m.Merge(&Record{Path: fmt.Sprint("/", seq), Origin: o, Seq: seq})
	}
	size := m.Get("/1").Size()
	for limit, want := range map[int]int{0: 1, 2 * size: 2, 5 * size: 5} {
		rs, upTo, more := m.Delta(nil, nil, limit)
		if len(rs) != want || upTo[o] != uint64(want) || more != (want < 5) {
			t.Errorf("Delta with %d bytes = %d records, %v, %v; want %d", limit, len(rs), upTo, more, want)
		}
	}
}

func TestJoinReturnsMaximumAndKeepsItsArguments(t *testing.T) {
	a, b := Origin{"a", 1}, Origin{"b", 1}
	for _, c := range []struct{ v, w, want Vector }{
		{nil, Vector{a: 1}, Vector{a: 1}},
		{Vector{a: 2, b: 1}, Vector{a: 1, b: 3}, Vector{a: 2, b: 3}},
	} {
		before := maps.Clone(c.v)
		if got := c.v.Join(c.w); !maps.Equal(got, c.want) || !maps.Equal(c.v, before) {
			t.Errorf("%v.Join(%v) = %v and left %v, want %v", before, c.w, got, c.v, c.want)
		}
	}
}

func TestCounterOfDeletedParentExpiresAfterItsLastChange(t *testing.T) {
	m, o := New(), Origin{"m", 1}
	for seq := uint64(1); seq <= 2; seq++ {
		m.At(100 * seq)
		m.Merge(&Record{Path: "/p/x", Origin: o, Seq: seq, Clock: seq, Whole: true,
			Deleted: seq == 2, ListChange: uint32(seq)})
	}
	for _, step := range []struct{ before, want uint32 }{{200, 2}, {201, 0}} {
		m.Expire(uint64(step.before), nothingShown)
		if got := m.Children("/p").Count; got != step.want {
			t.Errorf("count after Expire(%d) = %d, want %d", step.before, got, step.want)
		}
	}
}

// Mark is part of a znode's Pzxid, so members of different releases must agree on it. The expected
// values were computed by release 0.7.0.
func TestChildListMarksMatchRelease070(t *testing.T) {
	m := New()
	var got []uint8
	for i, name := range []string{"strata-0", "strata-1", "strata-0", "é", "strata-1", "é"} {
		m.Merge(&Record{Path: "/p/x", Origin: Origin{name, 1}, Seq: uint64(i + 1), Whole: true,
			ListChange: 1 << (5 * i)})
		got = append(got, m.Children("/p").Mark)
	}
	if want := []uint8{239, 70, 26, 249, 134, 163}; !slices.Equal(got, want) {
		t.Errorf("marks = %v, want %v", got, want)
	}
}
