package paths

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/heaptest"
)

func TestIndexMatchesMap(t *testing.T) {
	all := []string{"/", "/a", "/ab", "/a/b", "/a/b/c", "/a/b/c/d", "/a/bc", "/d/e/f", "/d", "/a/",
		"//a", "//", "/d/e/g", "/d/e/fg", "/a//b"}
	r := rand.New(rand.NewPCG(1, 2))
	var x Index[string]
	m := make(map[string]bool)
	for step := range 20_000 {
		path := all[r.IntN(len(all))]
		if r.IntN(2) == 0 {
			x.Set(path, path)
			m[path] = true
		} else {
			x.Remove(path)
			delete(m, path)
		}
		of := all[r.IntN(len(all))]
		var want, got []string
		for _, p := range all {
			if m[p] && (p == "/" || p == of || strings.HasPrefix(of, p+"/")) {
				want = append(want, p)
			}
		}
		slices.Sort(want)
		c := x.Above(of)
		for p, ok := c.Next(); ok; p, ok = c.Next() {
			got = append(got, p)
		}
		if !slices.Equal(got, want) || x.Len() != len(m) {
			t.Fatalf("step %d: Above(%s) = %q and Len() = %d, want %q and %d",
				step, of, got, x.Len(), want, len(m))
		}
		nearest, ok := x.Nearest(of)
		if ok != (len(want) > 0) || ok && nearest != want[len(want)-1] {
			t.Fatalf("step %d: Nearest(%s) = %q, %v; want the last of %q",
				step, of, nearest, ok, want)
		}
	}
	for path := range m {
		x.Remove(path)
	}
	if len(x.root.below) != 0 {
		t.Errorf("the empty index has %d nodes, want 0", len(x.root.below))
	}
}

func TestIndexMemoryIgnoresDepth(t *testing.T) {
	deep := strings.Repeat("/a", 10_000)
	var x Index[int]
	got := heaptest.Allocated(func() {
		x.Set(deep+"/b", 1)
		x.Set(deep+"/c", 2)
	})
	if limit := int64(10 * len(deep)); got > limit {
		t.Errorf("two deep paths allocate %d bytes, want at most %d", got, limit)
	}
}
