package tree

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// variedTree returns a tree that has every kind of snapshot record.
func variedTree(t *testing.T) *Tree {
	d := newDriver(t)
	d.Register("m1", [16]byte{1, 2, 3})
	d.SetKey([]byte("key"))
	d.must(1, openSessionOp)
	d.must(2, openSessionOp)
	secret := []tiers.ACL{{Perms: tiers.PermAll,
		Who: tiers.Identity{Scheme: "digest",
			ID: "joe:x"}}, {Perms: tiers.PermRead, Who: tiers.Identity{Scheme: "ip", ID: "10.0.0.0/8"}}}
	d.must(1, createWithPath("/e", tiers.Ephemeral), createWithPath("/c", tiers.Container),
		createWithPath("/s-", tiers.PersistentSequential),
		tiers.Op{Kind: tiers.OpCreate, Path: "/ttl", Mode: tiers.PersistentTTL, TTL: time.Hour,
			Data: []byte("ends"), ACL: tiers.OpenACL},
		tiers.Op{Kind: tiers.OpCreate, Path: "/secret", ACL: secret, Data: []byte{}},
		tiers.Op{Kind: tiers.OpCreate, Path: "/größe", Data: bytes.Repeat([]byte("x"), 300),
			ACL: tiers.OpenACL})
	d.must(2, createWithPath("/c/kid", 0), createWithPath("/c/kid/kid", 0),
		tiers.Op{Kind: tiers.OpSetData, Path: "/ttl", Data: []byte("set"), Version: tiers.AnyVersion})
	d.must(2, tiers.Op{Kind: tiers.OpDelete, Path: "/c/kid/kid", Version: tiers.AnyVersion},
		tiers.Op{Kind: tiers.OpCloseSession})
	return d.Tree
}

// format1 is a snapshot of variedTree, written by the last version that used format 1.
const format1 = "testdata/format1.snapshot"

func TestRestoreReadsFormat1(t *testing.T) {
	old, err := os.ReadFile(format1)
	if err != nil {
		t.Fatal(err)
	}
	tr := New()
	if err := tr.Restore(bytes.NewReader(old)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(snapshotOf(t, tr), snapshotOf(t, variedTree(t))) {
		t.Error("the state restored from format 1 differs from the original tree")
	}
}
