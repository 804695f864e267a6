package tree

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// applyInBatches applies the ops of each index in transactions of about a hundred, which keeps the
// window of outcomes small.
func (d *driver) applyInBatches(n int, opsOf func(i int) []tiers.Op) {
	var ops []tiers.Op
	for i := range n {
		if ops = append(ops, opsOf(i)...); len(ops) >= 100 || i == n-1 {
			d.must(0, ops...)
			ops = nil
		}
	}
}

func createSized(path string, size int) tiers.Op {
	op := createWithPath(path, tiers.Persistent)
	op.Data = make([]byte, size)
	return op
}

func TestMemoryEstimateMatchesMeasuredHeap(t *testing.T) {
	for name, x := range map[string]struct {
		n     int
		opsOf func(path string) []tiers.Op
	}{
		"empty": {40_000, func(p string) []tiers.Op { return []tiers.Op{createSized(p, 0)} }},
		"1 kB":  {8000, func(p string) []tiers.Op { return []tiers.Op{createSized(p, 1000)} }},
		"33 kB": {200, func(p string) []tiers.Op { return []tiers.Op{createSized(p, 33_000)} }},
		"parents": {10_000, func(p string) []tiers.Op {
			return []tiers.Op{createSized(p, 0), createSized(p+"/child", 0)}
		}},
		"distinct ACLs": {10_000, func(p string) []tiers.Op {
			op := createSized(p, 0)
			op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: p + ":hash"}}}
			return []tiers.Op{op}
		}},
	} {
		before := int64(liveHeap())
		d := newDriver(t)
		d.applyInBatches(x.n, func(i int) []tiers.Op { return x.opsOf(fmt.Sprintf("/znode-%08d", i)) })
		d.history.Reset(0) // it has its own limit
		heap, footprint := int64(liveHeap())-before, d.Footprint()
		if footprint < heap*85/100 || footprint > heap*3/2 {
			t.Errorf("%s: Footprint = %d, want about the %d bytes of heap", name, footprint, heap)
		}
		if got := restored(t, d.Tree).Footprint(); got != footprint {
			t.Errorf("%s: Footprint after a restore = %d, want %d", name, got, footprint)
		}
	}
}

func TestDeletesShrinkHashTables(t *testing.T) {
	const n = 50_000
	d := newDriver(t)
	d.applyInBatches(n, func(i int) []tiers.Op { return []tiers.Op{createSized(fmt.Sprint("/", i), 0)} })
	d.applyInBatches(n, func(i int) []tiers.Op { return []tiers.Op{deleteAny(fmt.Sprint("/", i))} })
	slots := len(d.lists["/"].names.marks)
	for i := range d.znodes.packed.live {
		slots += len(d.znodes.packed.live[i].marks)
	}
	if slots > (shards+1)*minShrinkSlots || d.Footprint() > 4<<10 {
		t.Errorf("after the deletes, %d slots remain and Footprint = %d, want both to be small",
			slots, d.Footprint())
	}
}

func TestRestoreSharesUnchangedZnodes(t *testing.T) {
	d := newDriver(t)
	d.must(0, createSized("/a", 10_000))
	raw := snapshotOf(t, d.Tree)
	before, _ := d.znodes.get("/a")
	if err := d.Restore(bytes.NewReader(raw)); err != nil {
		t.Fatal(err)
	}
	if after, _ := d.znodes.get("/a"); &after.packed[0] != &before.packed[0] {
		t.Error("Restore copied a znode that the tree already held")
	}
}
