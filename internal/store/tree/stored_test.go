package tree

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// readers returns an ACL of n entries, of about 45 bytes each.
func readers(n int) (list []tiers.ACL) {
	for i := range n {
		who := tiers.Identity{Scheme: "digest", ID: fmt.Sprintf("user%d:%028d", i, i)}
		list = append(list, tiers.ACL{Perms: tiers.PermRead, Who: who})
	}
	return list
}

// Release 0.8.0 stores every state contiguously. The expected digest is the result of running this
// test in that release, and must be renewed in the same way if randomChange changes.
func TestSharingChangesNoSnapshotOrChecksum(t *testing.T) {
	const want = "aa3765d65be32d85"
	all := sha256.New()
	for seed, level := range []Level{FirstLevel, Level2, Level6} {
		w := txnGenerator{rand.New(rand.NewPCG(uint64(seed), 8))}
		tr := New()
		tr.Raise(level)
		backup := snapshotOf(t, tr)
		for round := range 60 {
			snapshot, err := tr.Snapshot() // the following changes must not enter it
			if err != nil {
				t.Fatal(err)
			}
			for step := range 25 {
				randomChange(t, w, tr, int64(1000+25*round+step), backup)(tr)
			}
			if _, err := snapshot.WriteTo(all); err != nil {
				t.Fatal(err)
			}
			snapshot.Release()

			tr.Checkpoint(1)
			journal := tr.OpenJournal()
			listing, err := journal.List(1)
			if err != nil {
				t.Fatal(err)
			}
			journal.Close()
			all.Write(fmt.Append(nil, tr.checksum(), tr.Stats(), listing.BucketSums))
			for i := range Buckets {
				digests := listing.Bucket(i)
				slices.SortFunc(digests, func(a, b ZnodeDigest) int { return cmp.Compare(a.Path, b.Path) })
				all.Write(fmt.Append(nil, digests))
			}

			switch round % 8 {
			case 0:
				backup = snapshotOf(t, tr)
			case 1: // many znodes equal those that they replace
				if err := tr.Restore(bytes.NewReader(backup)); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	if got := fmt.Sprintf("%x", all.Sum(nil)[:8]); got != want {
		t.Errorf("digest of all snapshots and checksums = %s, want %s", got, want)
	}
}

func TestTreeDoesNotAliasRequestData(t *testing.T) {
	for name, list := range map[string][]tiers.ACL{
		"open ACL": tiers.OpenACL, "large ACL": append(readers(10), tiers.OpenACL...),
	} {
		d := newDriver(t)
		create := createSized("/p", 5000)
		create.ACL = list
		set := tiers.Op{Kind: tiers.OpSetData, Path: "/p", Data: make([]byte, 5000), Version: -1}
		for i, op := range []tiers.Op{create, set} {
			d.must(0, op, createSized(fmt.Sprint("/p/", i), 0))
			op.Data[0] = 1
			if d.znode("/p").data[0] != 0 {
				t.Errorf("%s: the znode changed with the buffer of its %v", name, op.Kind)
			}
		}
	}
}

func TestVersionsKeepTheirLargeACL(t *testing.T) {
	d := newDriver(t)
	d.Raise(NewestLevel)
	d.SetHistory(&History{Room: 1 << 20, Rules: []HistoryRule{{Prefix: "/p", Versions: 5}}})
	create := createWithPath("/p", tiers.Persistent)
	create.ACL = append(readers(10), tiers.ACL{Perms: tiers.PermAll &^ tiers.PermRead, Who: tiers.Anyone})
	d.must(0, create, tiers.Op{Kind: tiers.OpSetData, Path: "/p"},
		tiers.Op{Kind: tiers.OpSetACL, Path: "/p", ACL: tiers.OpenACL})
	for _, tr := range []*Tree{d.Tree, restored(t, d.Tree)} {
		q := tiers.Query{Path: "/p", Want: tiers.WantRevision}
		if _, err := tr.Read(q); !errors.Is(err, tiers.ErrNoAuth) {
			t.Errorf("anonymous read of version 0 = %v, want ErrNoAuth", err)
		}
		q.Caller = []tiers.Identity{create.ACL[0].Who}
		if v, err := tr.Read(q); err != nil || !bytes.Equal(v.Data, create.Data) {
			t.Errorf("authorized read of version 0 = %q, %v; want %q", v.Data, err, create.Data)
		}
	}
}
