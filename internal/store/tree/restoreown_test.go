package tree

import (
	"bytes"
	"errors"
	"fmt"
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

const stagedSale = stagedValuesRoot + "/sale"

// treeWithOwnHistory returns a tree that keeps histories of Strata's own znodes, and has the given
// ones.
func treeWithOwnHistory(t *testing.T, level Level, paths ...string) *driver {
	d := newDriver(t)
	d.Raise(level)
	d.SetHistory(&History{Room: 1 << 20, Rules: []HistoryRule{{Prefix: tiers.OwnPath, Versions: 3}}})
	for _, path := range append([]string{tiers.OwnPath, stagedValuesRoot}, paths...) {
		d.mustAsSuper(createWithPath(path, 0))
	}
	return d
}

func TestReseedDiscardsHistoriesOfStagedValues(t *testing.T) {
	d := treeWithOwnHistory(t, NewestLevel, stagedSale)
	if err := d.Reseed(9000, []byte("key"), [16]byte{9}); err != nil {
		t.Fatal(err)
	}
	if d.reloaded().exists(stagedSale) {
		t.Error("the staged value exists after Reseed, want it to be discarded")
	}
	if _, kept := d.pasts.all.get(stagedSale); kept {
		t.Error("the staged value has a history after Reseed, want none")
	}
}

// The snapshot after the restore must be readable by the releases of the cluster's feature level.
func TestRestoreDuringRolloutLeavesValidSnapshots(t *testing.T) {
	for level := Level2; level <= NewestLevel; level++ {
		for name, paths := range map[string][]string{"unknown": nil, "running": {stagedSale}} {
			t.Run(fmt.Sprintf("level %d/%s rollout", level, name), func(t *testing.T) {
				backup := snapshotOf(t, treeWithOwnHistory(t, level, stagedSale, stagedSale+"/0").Tree)
				d := treeWithOwnHistory(t, level, paths...)
				restoreByStages(t, d.Tree, 5000, backup)

				im, err := ReadImage(bytes.NewReader(snapshotOf(t, d.Tree)))
				if err != nil {
					t.Fatal(err)
				}
				if err := im.l.histories.checkLevel(Level2); err != nil {
					t.Errorf("an earlier release rejects the next snapshot: %v", err)
				}
			})
		}
	}
}

// snapshotsWithStaleHistory returns snapshots in which path was deleted behind its history's back,
// as a restore in release 0.9.0 deletes a staged value.
func snapshotsWithStaleHistory(t *testing.T, path string) map[string][]byte {
	d := treeWithOwnHistory(t, Level6, path)
	d.set(path, nil)
	snapshots := map[string][]byte{"missing": snapshotOf(t, d.Tree)}
	d.mustAsSuper(createWithPath(path, 0))
	snapshots["created again"] = snapshotOf(t, d.Tree)
	d.mustAsSuper(tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion})
	snapshots["deleted again"] = snapshotOf(t, d.Tree)
	return snapshots
}

func TestSnapshotWithStaleHistoryOfStagedValueLoads(t *testing.T) {
	for name, raw := range snapshotsWithStaleHistory(t, stagedSale) {
		tr := New()
		if err := tr.Restore(bytes.NewReader(raw)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, kept := tr.pasts.all.get(stagedSale); kept {
			t.Errorf("%s: the stale history was loaded, want it dropped", name)
		}
		if _, kept := tr.pasts.all.get(stagedValuesRoot); !kept {
			t.Errorf("%s: a valid history was dropped, want it loaded", name)
		}
	}
}

func TestSnapshotWithOtherStaleHistoryIsCorrupt(t *testing.T) {
	for name, raw := range snapshotsWithStaleHistory(t, stagedValuesRoot+"-other") {
		if err := New().Restore(bytes.NewReader(raw)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: Restore = %v, want ErrCorrupt", name, err)
		}
	}
}

// Release 0.9.0 rejects such a backup, so all members must as long as one can run it.
func TestOnlineRestoreAcceptsStaleHistoryFromLevel7(t *testing.T) {
	for name, raw := range snapshotsWithStaleHistory(t, stagedSale) {
		for level, want := range map[Level]error{Level6: ErrCorrupt, Level7: nil} {
			d := treeWithOwnHistory(t, level)
			var err error
			for _, s := range stages(t, raw) {
				err = d.Stage(5000, s)
			}
			if !errors.Is(err, want) {
				t.Errorf("%s: restore at level %d = %v, want %v", name, level, err, want)
			}
		}
	}
}
