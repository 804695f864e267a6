package mirror

import (
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// A client can watch and read one znode of a large directory without caching the directory.
func TestUncachedViewWatchesWithoutCaching(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		local := memtier.Full
		local.Tier, local.Linearizable = "eventual", false
		tree := memtier.New(memtier.Options{Contract: local})
		defer tree.Close()
		cached := Over(&fakeUpstream{Tier: tree, tree: tree}, Options{})
		defer cached.Close()
		uncached := cached.Uncopied()
		for _, op := range []tiers.Op{create("/a"), create("/a/b")} {
			if _, err := tiers.Do(t.Context(), uncached, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
		}
		check := func(t *testing.T, tier tiers.Tier) int {
			watcher := new(events)
			if err := tier.AddWatch("/a/b", tiers.ScopePersistent, watcher); err != nil {
				t.Fatal(err)
			}
			if !tier.HasWatch(watcher, "/a/b", tiers.ScopePersistent) {
				t.Error("HasWatch() = false, want true")
			}
			for range 2 { // repeated reads would also start caching
				q := tiers.Query{Path: "/a/b", Want: tiers.WantData}
				if _, err := tier.Read(t.Context(), q); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := tiers.Do(t.Context(), tree,
				tiers.Txn{Ops: []tiers.Op{set("/a/b", "new")}}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if !tier.Unwatch(watcher, "/a/b", tiers.ScopePersistent) {
				t.Error("Unwatch() = false, want true")
			}
			return len(watcher.take())
		}
		if n := check(t, uncached); n != 1 || cached.mirror.find("/a/b") != nil {
			t.Errorf("uncached view: %d events, cache exists = %v; want 1, false",
				n, cached.mirror.find("/a/b") != nil)
		}
		if n := check(t, cached); n != 1 || cached.mirror.find("/a/b") == nil {
			t.Errorf("cached view: %d events, cache missing = %v; want 1, false",
				n, cached.mirror.find("/a/b") == nil)
		}
	})
}
