package data

import (
	"context"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// TestParentsFirst: a reader hears of a znode after those above it, whatever event comes first.
// After the loss of a member they may come in any order.
func TestParentsFirst(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	for _, path := range []string{"/a", "/a/b", "/a/b/c"} {
		if _, err := tiers.Do(context.Background(), tier, tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpCreate, Path: path, ACL: tiers.OpenACL}}}); err != nil {
			t.Fatal(err)
		}
	}
	var told []string
	w := &watch{
		tier: tier, top: "/a", deep: true, known: make(map[string]version), round: 1,
		changes: newChanges("/a", true),
		yield:   func(e Event, _ error) bool { told = append(told, e.Path); return true },
	}
	if err := w.scanPaths(t.Context(), map[string]struct{}{"/a/b/c": {}}); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(told, []string{"/a", "/a/b", "/a/b/c"}) {
		t.Errorf("it was told of %q", told)
	}
}
