package tree

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

const noon = zxidTimeOrigin + 7*365*dayMS // of a day in 2026

// born is the tree of a new cluster, made from a saved state.
func born(t *testing.T, raw []byte, at int64, key string) *Tree {
	t.Helper()
	x := New()
	if err := x.Restore(bytes.NewReader(raw)); err != nil {
		t.Fatal(err)
	}
	if err := x.Rebirth(at, []byte(key), [16]byte{1}); err != nil {
		t.Fatal(err)
	}
	return x
}

// TestOneBackupInManyClusters: it comes back into the running cluster, and into new ones, one soon
// after the other. Zxids grow from each to the next.
func TestOneBackupInManyClusters(t *testing.T) {
	d := drive(t)
	d.Raise(NewestLevel)
	write := func(x *Tree, member uint32, at int64) tiers.Zxid {
		t.Helper()
		_, n := x.Last(member)
		r, err := x.Apply(at, Origin{member, 1}, n+1, &tiers.Txn{})
		if err != nil {
			t.Fatal(err)
		}
		return r.Zxid
	}
	write(d.Tree, 1, noon)
	raw := snapshotOf(t, d.Tree)
	given := write(d.Tree, 1, noon+100)
	for i := range int64(20) {
		now := noon + 2*i*precisionMS + 200
		x := d.Tree
		if i%3 == 0 {
			for _, s := range stages(t, raw) {
				s.ID = [16]byte{byte(i)}
				if err := x.Stage(now, s); err != nil {
					t.Fatal(err)
				}
			}
		} else {
			x = born(t, raw, now, fmt.Sprint("key", i))
		}
		first := write(x, 9, now+1)
		if first <= given {
			t.Fatalf("restore %d goes on with %v, and %v was given before", i, first, given)
		}
		given = first
		for range 1000 {
			given = write(x, 9, now+2)
		}
	}
}

// TestDawn: whatever clocks say, zxids go on above what was given away, and no two restores come
// close.
func TestDawn(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 9))
	for _, now := range []int64{-5, 0, noon - 400*dayMS, noon - 1, noon} { // none is later than the last entry
		seen := make(map[tiers.Zxid]bool)
		for range 100 {
			saved := zxidAt(noon) - tiers.Zxid(r.Int64N(1e6))
			z := restoredZxid(saved, 0, noon, now, binary.BigEndian.AppendUint64(nil, r.Uint64()))
			if z <= saved || z > zxidAt(noon+2*dayMS) {
				t.Fatalf("at %d: %v after %v", now, z, saved)
			}
			if seen[z>>20] { // a million writes apart
				t.Fatalf("at %d: two restores give the same zxids from %v on", now, z)
			}
			seen[z>>20] = true
		}
	}
	for range 1000 {
		saved, present := tiers.Zxid(r.Int64N(maxZxid)), tiers.Zxid(r.Int64N(maxZxid))
		if z := restoredZxid(saved, present, r.Int64(), r.Int64(), []byte("x")); z <= saved || z <= present {
			t.Fatalf("%v after %v and %v", z, saved, present)
		}
	}
	if z := restoredZxid(100, 0, noon, noon+1, nil); z >= 1<<53 {
		t.Errorf("%v is not exact in a float64", z)
	}
}
