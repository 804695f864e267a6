package data

import (
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestTooManyPendingChangesForceWatchToRescan(t *testing.T) {
	t.Parallel()
	c := newChanges("/a", true)
	notify := func(n int) {
		for i := range n {
			c.Notify(tiers.Event{Type: tiers.NodeCreated, Path: fmt.Sprintf("/a/%d", i)})
		}
	}
	if all, _ := c.take(0); !all {
		t.Error("first take did not request a full scan")
	}
	for _, known := range []int{0, 2 * minTrackedPaths} {
		c.take(known)
		limit := max(known, minTrackedPaths)
		notify(limit)
		if all, paths := c.take(known); all || len(paths) != limit {
			t.Errorf("take = rescan %v with %d paths after %d changes, want every path and no rescan",
				all, len(paths), limit)
		}
		notify(limit + 1)
		if len(c.paths) > 0 {
			t.Errorf("%d paths are tracked after an overflow, want 0", len(c.paths))
		}
		if all, _ := c.take(known); !all {
			t.Errorf("take did not request a full scan after %d changes", limit+1)
		}
	}
}

func TestFailedReadKeepsChangesThatArrivedMeanwhile(t *testing.T) {
	t.Parallel()
	for arrived, wantAll := range map[string]bool{"/a/c": false, "/a": true} {
		c := newChanges("/a", true)
		c.take(0)
		c.Notify(tiers.Event{Path: "/a/b"})
		all, paths := c.take(0)
		c.Notify(tiers.Event{Path: arrived})
		c.restore(all, paths)
		if all, paths := c.take(0); all != wantAll || !all && len(paths) != 2 {
			t.Errorf("take after a change of %s = rescan %t with %v, want rescan %t, or else both paths",
				arrived, all, paths, wantAll)
		}
	}
}
