package tree

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestRestoreKeepsLargeValueChunksAndDiscardsStagedValues(t *testing.T) {
	const store, staged = tiers.PiecesPath + "/store", stagedValuesRoot + "/sale"
	// Level 1 must restore exactly as release 0.2.0 does.
	for level, want := range map[Level]bool{1: false, NewestLevel: true} {
		d := newDriver(t)
		d.Raise(1)
		d.must(0, createWithPath(tiers.OwnPath, 0), createWithPath(tiers.PiecesPath, 0),
			createWithPath(store, 0),
			createWithPath(store+"/"+chunkFence, 0), createWithPath(stagedValuesRoot,
				0), createWithPath(staged, 0),
			put(staged+"/value", "new"))
		backup := snapshotOf(t, d.Tree)
		d.must(0, put(store+"/chunk", "later"))
		d.Raise(level)

		reseeded := d.reloaded()
		if err := reseeded.Reseed(9000, []byte("key"), [16]byte{9}); err != nil {
			t.Fatal(err)
		}
		if got := !reseeded.reloaded().exists(staged); got != want {
			t.Errorf("level %d: new cluster discarded staged values = %v, want %v", level, got, want)
		}

		restoreByStages(t, d.Tree, 5000, backup)
		d = d.reloaded()
		for desc, got := range map[string]bool{
			"chunk kept":              d.exists(store + "/chunk"),
			"collector fenced":        d.znode(store+"/"+chunkFence).version > 0,
			"staged values discarded": !d.exists(staged),
		} {
			if got != want {
				t.Errorf("level %d: %s = %v, want %v", level, desc, got, want)
			}
		}
	}
}

func TestReseedDiscardsHistoriesOfStagedValues(t *testing.T) {
	d := newDriver(t)
	d.Raise(NewestLevel)
	d.SetHistory(&History{Room: 1 << 20, Rules: []HistoryRule{{Prefix: tiers.OwnPath, Versions: 3}}})
	d.mustAsSuper(createWithPath(tiers.OwnPath, 0), createWithPath(stagedValuesRoot, 0),
		createWithPath(stagedValuesRoot+"/sale", 0))
	if err := d.Reseed(9000, []byte("key"), [16]byte{9}); err != nil {
		t.Fatal(err)
	}
	if d.reloaded().exists(stagedValuesRoot + "/sale") {
		t.Error("the staged value exists after Reseed, want it to be discarded")
	}
}
