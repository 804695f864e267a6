package data

import (
	"context"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// A watch reports a znode's ancestors before the znode, even if the descendant's notification
// arrives first. After a failover, notifications can arrive in any order.
func TestWatchReportsParentsBeforeChildren(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	for _, path := range []string{"/a", "/a/b", "/a/b/c"} {
		if _, err := tiers.Do(context.Background(), tier, tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpCreate, Path: path, ACL: tiers.OpenACL}}}); err != nil {
			t.Fatal(err)
		}
	}
	var reported []string
	w := &watch{
		tier: tier, top: "/a", deep: true, known: make(map[string]version), round: 1,
		changes: newChanges("/a", true),
		yield:   func(e Event, _ error) bool { reported = append(reported, e.Path); return true },
	}
	if err := w.scanPaths(t.Context(), map[string]struct{}{"/a/b/c": {}}); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(reported, []string{"/a", "/a/b", "/a/b/c"}) {
		t.Errorf("reported paths = %q, want /a, /a/b and /a/b/c", reported)
	}
}
