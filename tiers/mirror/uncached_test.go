package mirror

import (
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// Who looks after one znode of a large directory hears of its changes, and begins no copy of all.
func TestUncopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local := memtier.Full
		local.Tier, local.Linearizable = "eventual", false
		tree := memtier.New(memtier.Options{Contract: local})
		defer tree.Close()
		whole := Over(&far{Tier: tree, tree: tree}, Options{})
		defer whole.Close()
		single := whole.Uncopied()
		for _, op := range []tiers.Op{create("/a"), create("/a/b")} {
			if _, err := tiers.Do(t.Context(), single, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
		}
		look := func(t *testing.T, tier tiers.Tier) int {
			heard := new(events)
			if err := tier.AddWatch("/a/b", tiers.ScopePersistent, heard); err != nil {
				t.Fatal(err)
			}
			if !tier.HasWatch(heard, "/a/b", tiers.ScopePersistent) {
				t.Error("the watch is not there")
			}
			for range 2 { // what is read twice is copied as well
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
			if !tier.Unwatch(heard, "/a/b", tiers.ScopePersistent) {
				t.Error("the watch has gone by itself")
			}
			return len(heard.take())
		}
		if n := look(t, single); n != 1 || whole.mirror.Find("/a/b") != nil {
			t.Errorf("%d events, and a copy: %v", n, whole.mirror.Find("/a/b") != nil)
		}
		if n := look(t, whole); n != 1 || whole.mirror.Find("/a/b") == nil {
			t.Errorf("%d events, and no copy: %v", n, whole.mirror.Find("/a/b") == nil)
		}
	})
}
