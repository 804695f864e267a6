package ordered

import (
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

type set map[string]bool

func (s set) Has(name string) bool  { return s[name] }
func (s set) All() iter.Seq[string] { return maps.Keys(s) }
func (s set) Len() int              { return len(s) }

func TestListMatchesSortedSet(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, size := range []int{3, 50, 4 * maxUnmerged} {
		var l List
		s := set{}
		for range 20 {
			for range rng.IntN(size) {
				if name := fmt.Sprint(rng.IntN(size)); s[name] {
					delete(s, name)
					l.Remove(len(name), len(s))
				} else {
					s[name] = true
					l.Add(name)
				}
			}
			want, first := slices.Sorted(s.All()), fmt.Sprint(rng.IntN(size))
			skipped, _ := slices.BinarySearch(want, first)
			if got := slices.Collect(l.From(s, first)); !slices.Equal(got, want[skipped:]) {
				t.Fatalf("From(%q) = %q, want %q", first, got, want[skipped:])
			}
			if rng.IntN(4) == 0 && !slices.Equal(l.All(s), want) {
				t.Fatalf("All = %q, want %q", l.All(s), want)
			}
		}
	}
}

func TestFromDoesNotRebuildAfterFewChanges(t *testing.T) {
	var l List
	s := set{"a": true, "c": true}
	built := l.All(s)
	s["b"] = true
	l.Add("b")
	if got := slices.Collect(l.From(s, "b")); !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("From(b) = %q, want b and c", got)
	}
	if &l.last[0] != &built[0] {
		t.Error("From has rebuilt the list")
	}
}
