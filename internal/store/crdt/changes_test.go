package crdt

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// originStates describes, for each origin, what another member can learn about it from m.
func originStates(m *Map) map[Origin]map[string]bool {
	states := make(map[Origin]map[string]bool)
	add := func(o Origin, fact ...any) {
		if states[o] == nil {
			states[o] = make(map[string]bool)
		}
		states[o][fmt.Sprintln(fact...)] = true
	}
	for name, v := range map[string]Vector{"known": m.Known(), "relayed": m.Relayed(), "dropped": m.Dropped()} {
		for o, n := range v {
			add(o, name, n)
		}
	}
	rs, _, _ := m.Delta(nil, nil, math.MaxInt)
	for _, r := range rs {
		add(r.Origin, "record", r.Seq, r.Whole)
	}
	return states
}

func TestChangedSinceListsEveryOriginWithNewState(t *testing.T) {
	origins := []Origin{{"a", 1}, {"a", 2}, {"b", 1}, {"c", 1}, {"d", 1}}
	for seed := range uint64(30) {
		rng, m := rand.New(rand.NewPCG(seed, 0)), New()
		for step := range 40 {
			before, revision := originStates(m), m.Revision()
			for range 1 + rng.IntN(3) {
				o, seq := origins[rng.IntN(len(origins))], 1+rng.Uint64N(uint64(step+1))
				r := &Record{Path: fmt.Sprint("/", seq%5), Origin: o, Seq: seq, Clock: seq,
					Deleted: seq%3 == 0, Mtime: 1, Session: int64(seq % 2), Whole: true}
				switch rng.IntN(9) {
				case 0:
					m.Learn(Vector{o: seq - 1})
				case 1:
					m.LearnRelayed(Vector{o: seq})
				case 2:
					m.LearnDropped(Vector{o: seq})
				case 3:
					m.Discard(func(string) (*Record, bool) { return nil, false },
						func(*Record, uint64) bool { return true })
				case 4:
					r.Whole = false
					m.MergeRelayed(r)
				default:
					m.Merge(r)
				}
			}

			changed := slices.Collect(m.ChangedSince(revision))
			for o, facts := range originStates(m) {
				for fact := range facts {
					if !before[o][fact] && !slices.Contains(changed, o) {
						t.Fatalf("seed %d, step %d: ChangedSince = %v, want it to list %v for %s",
							seed, step, changed, o, fact)
					}
				}
			}
		}
	}
}

func TestChangedSinceListsEachOriginOnceAndIgnoresRepetitions(t *testing.T) {
	a, b, c := Origin{"a", 1}, Origin{"b", 1}, Origin{"c", 1}
	m, afterGap := New(), &Record{Path: "/x", Origin: c, Seq: 9, Whole: true}
	m.Learn(Vector{a: 1, b: 1})
	m.Merge(afterGap)
	revision := m.Revision()
	expect := func(after string, want ...Origin) {
		t.Helper()
		if got := slices.Collect(m.ChangedSince(revision)); !slices.Equal(got, want) {
			t.Errorf("ChangedSince after %s = %v, want %v", after, got, want)
		}
	}

	m.Learn(Vector{a: 1, b: 0})
	m.Merge(afterGap)
	expect("repetitions")
	for i, o := range []Origin{a, b, a, a} {
		m.Learn(Vector{o: uint64(2 + i)})
	}
	expect("changes", a, b)
	m.Learn(Vector{c: 0}) // a summary no longer covers a listed origin
	expect("a new entry", c, a, b)
}

func TestDeltaListedOmitsOtherOrigins(t *testing.T) {
	a, b, c, summary := Origin{"a", 5}, Origin{"b", 1}, Origin{"c", 1}, Origin{Name: "a"}
	m := New()
	for _, o := range []Origin{a, b, c} {
		for seq := range uint64(2) {
			m.Merge(&Record{Path: fmt.Sprint("/", o.Name, seq), Origin: o, Seq: seq + 1, Whole: true})
		}
	}
	m.Learn(Vector{summary: 4})

	for _, x := range []struct {
		limit int
		paths []string
		upTo  Vector
		more  bool
	}{
		{math.MaxInt, []string{"/a1", "/c0", "/c1"}, Vector{a: 2, c: 2}, false},
		{1, []string{"/a1"}, Vector{a: 2, c: 0}, true},
	} {
		rs, upTo, more := m.DeltaListed(Vector{a: 1, c: 0, summary: 0}, nil, x.limit)
		var paths []string
		for _, r := range rs {
			paths = append(paths, r.Path)
		}
		if !slices.Equal(paths, x.paths) || !maps.Equal(upTo, x.upTo) || more != x.more {
			t.Errorf("DeltaListed with limit %d = %v, %v, %v; want %v, %v, %v",
				x.limit, paths, upTo, more, x.paths, x.upTo, x.more)
		}
	}
}
