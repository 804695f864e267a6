package tree

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestPrefetchChangesNothing(t *testing.T) {
	d := newDriver(t)
	paths := []string{"", "/", "/none", "/7", "/7"}
	d.Prefetch(paths)
	ops := make([]tiers.Op, prefetchThreshold)
	for i := range ops {
		ops[i] = createWithPath(fmt.Sprint("/", i), 0)
	}
	d.must(0, ops...)
	before := snapshotOf(t, d.Tree)
	d.Prefetch(paths)
	if !bytes.Equal(before, snapshotOf(t, d.Tree)) {
		t.Error("Prefetch changed the tree")
	}
}
