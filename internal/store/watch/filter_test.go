package watch

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

type eventCounter struct{ events int }

func (c *eventCounter) Notify(tiers.Event) { c.events++ }

func TestPathFilterTracksAddedAndRemovedWatches(t *testing.T) {
	h, w := New(), new(eventCounter)
	check := func(state string, want int, remains bool) {
		t.Helper()
		w.events = 0
		h.Fire(tiers.Event{Type: tiers.NodeDataChanged, Path: "/a/b"})
		if got := h.filter.mayMatch("/a/b"); w.events != want || got != remains {
			t.Errorf("%s: %d events and mayMatch %v, want %d and %v",
				state, w.events, got, want, remains)
		}
	}
	h.Add("/other", tiers.ScopeRecursive, w)
	h.Add("/", tiers.ScopeChildren, w)
	check("unrelated watches", 0, false)
	h.Add("/a/b", tiers.ScopeData, w)
	check("one-shot watch", 1, false)
	for _, root := range []string{"/", "/a", "/a/b"} {
		h.Add(root, tiers.ScopeRecursive, w)
		check("recursive watch on "+root, 1, true)
		h.Remove(root, tiers.ScopeRecursive, w)
		check("after removing "+root, 0, false)
	}
	h.Add("/", tiers.ScopeRecursive, w)
	h.Add("/a", tiers.ScopeRecursive, w)
	h.Remove("", tiers.ScopeAny, w)
	check("after removing the watcher", 0, false)
}
