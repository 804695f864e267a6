package data

import (
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestChangesAreBounded(t *testing.T) {
	t.Parallel()
	c := newChanges("/a", true)
	notify := func(n int) {
		for i := range n {
			c.Notify(tiers.Event{Type: tiers.NodeCreated, Path: fmt.Sprintf("/a/%d", i)})
		}
	}
	if all, _ := c.take(0); !all {
		t.Error("it does not begin with everything")
	}
	for _, known := range []int{0, 2 * minTrackedPaths} {
		c.take(known)
		most := max(known, minTrackedPaths)
		notify(most)
		if all, paths := c.take(known); all || len(paths) != most {
			t.Errorf("%v and %d paths after %d changes", all, len(paths), most)
		}
		notify(most + 1)
		if len(c.paths) > 0 {
			t.Errorf("%d paths are kept", len(c.paths))
		}
		if all, _ := c.take(known); !all {
			t.Errorf("not everything is read again after %d changes", most+1)
		}
	}
}
