package watch

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestEachDataListsWatchesExceptChildWatches(t *testing.T) {
	h, a, b := New(), &recorder{}, &recorder{}
	h.Add("/a", tiers.ScopeData, a)
	h.Add("/a", tiers.ScopePersistent, a) // merged with the previous watch
	h.Add("/a", tiers.ScopeChildren, b)   // not listed
	h.Add("/b", tiers.ScopePersistent, b)
	h.Add("/c", tiers.ScopeRecursive, a)
	var got []string
	h.EachData(func(w tiers.Watcher, path string) { got = append(got, fmt.Sprint(path, w == a)) })
	slices.Sort(got)
	if want := []string{"/atrue", "/bfalse", "/ctrue"}; !slices.Equal(got, want) {
		t.Errorf("EachData visited %v, want %v", got, want)
	}
}
