package tree

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// recomputeChecksum computes the checksum of tr without using any incrementally maintained value.
func recomputeChecksum(tr *Tree) Checksum {
	c := tr.content
	c.unhashed = nil
	c.znodeSum, c.sessions.sum, c.writes.originSum = 0, 0, 0
	c.znodes.each(func(path string, p stored) bool {
		c.znodeSum += mix(xxhash.Sum64String(path) + xxhash.Sum64(p.appendTo(nil)))
		return true
	})
	c.sessions.live.each(func(id tiers.SessionID, s *session) bool {
		c.sessions.sum += s.hash(id)
		return true
	})
	for member, p := range c.writes.origins {
		c.writes.originSum += p.hash(member)
	}
	c.sessions.ended = c.sessions.ended.clone()
	c.sessions.ended.recount()
	c.rehashCluster()
	return c.checksum()
}

func loadTree(t *testing.T, snapshot []byte) *Tree {
	t.Helper()
	tr := New()
	if err := tr.Restore(bytes.NewReader(snapshot)); err != nil {
		t.Fatal(err)
	}
	return tr
}

// importedTree returns the first state of a cluster that was imported from ZooKeeper.
func importedTree(t *testing.T) *Tree {
	t.Helper()
	b := NewBuilder()
	b.Put("/", &migration.Znode{ACL: tiers.OpenACL, Creates: 3})
	b.Put("/a", &migration.Znode{ACL: tiers.OpenACL, Data: make([]byte, 1000), Creates: -7})
	b.Put("/c", &migration.Znode{ACL: tiers.OpenACL, Owner: 3})
	cluster := &migration.Cluster{Zxid: 1 << 33, Key: []byte("imported")}
	return loadTree(t, snapshotOf(t, b.Tree(cluster, migration.Sessions{3: time.Second}, nil)))
}

// randomChange returns a function that makes the same random change to any tree in the state of tr.
func randomChange(t *testing.T, w txnGenerator, tr *Tree, at int64, backup []byte) func(*Tree) {
	t.Helper()
	n := w.IntN(1000)
	switch w.IntN(60) {
	case 0:
		return func(x *Tree) { x.Register(fmt.Sprint("m", n%5), [16]byte{byte(n % 2)}) }
	case 1:
		return func(x *Tree) { x.SetStandings([]Standing{{uint32(n % 4), Rank(n % 3)}}) }
	case 2: // a route move changes the settings, and then creates or deletes znodes
		return func(x *Tree) { x.SetSettings(fmt.Append(nil, n)) }
	case 3:
		return func(x *Tree) { x.SetKey(fmt.Append(nil, n)) }
	case 4:
		return func(x *Tree) { x.Raise(Level(n % 3)) }
	case 5:
		return func(x *Tree) { x.Configure(at, fmt.Append(nil, n)) }
	case 6:
		s, _ := tr.Session(tiers.SessionID(n % 30))
		return func(x *Tree) { x.Expire(at, []Expiry{{Session: s.ID, Since: s.Since}}) }
	case 7, 8:
		due := tr.dueBy(tr.expiredAt(at))
		return func(x *Tree) { x.Reap(at, 0, due) }
	case 9:
		return func(x *Tree) { x.Seal([]Sealing{{Session: 1, Request: tiers.RequestID(n)}}) }
	case 10:
		h := &History{Room: 1 << 12, Rules: []HistoryRule{{Prefix: "/", Versions: n % 4}}}
		return func(x *Tree) { x.SetHistory(h) }
	case 11:
		if n%4 == 0 {
			return func(x *Tree) { restoreByStages(t, x, at, backup) }
		}
	case 12:
		if n%4 == 0 {
			return func(x *Tree) {
				if err := x.Reseed(at, fmt.Append(nil, n), [16]byte{}); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	txn, from := w.txn(30), Origin{Member: uint32(1 + n%2)}
	for i := range txn.Ops {
		if w.IntN(4) == 0 { // around the size from which hashes are cached
			txn.Ops[i].Data = bytes.Repeat([]byte{byte(n)}, minCachedHash-40+w.IntN(60))
		}
		if w.IntN(4) == 0 { // around the size from which data is shared
			txn.Ops[i].Data = bytes.Repeat([]byte{byte(n)}, 1023+w.IntN(6))
		}
		if list := txn.Ops[i].ACL; list != nil && w.IntN(4) == 0 { // likewise for ACLs
			txn.Ops[i].ACL = slices.Concat(list, readers(4+w.IntN(4)))
		}
	}
	incarnation, last := tr.Last(from.Member)
	if from.Incarnation = incarnation; incarnation == 0 || n < 20 {
		from.Incarnation, last = incarnation+1, 0
	}
	return func(x *Tree) {
		x.ApplyBatch(at,
			&Batch{Origin: from, First: last + 1, Txns: []tiers.Txn{*txn}})
	}
}

func TestChecksumDependsOnlyOnState(t *testing.T) {
	for seed := range longtest.PickQuick[uint64](4, 12) {
		w := txnGenerator{rand.New(rand.NewPCG(seed, 54))}
		replayed := New()
		if seed%3 == 0 {
			replayed = importedTree(t)
		}
		backup := snapshotOf(t, New())
		loaded := loadTree(t, snapshotOf(t, replayed))
		for step := range 1500 {
			change := randomChange(t, w, replayed, int64(1000+step), backup)
			change(replayed)
			change(loaded)
			if step%50 == 0 {
				snapshot := snapshotOf(t, loaded)
				if loaded = loadTree(t, snapshot); step%200 == 0 {
					backup = snapshot
				}
			}
			got := replayed.checksum()
			if want := recomputeChecksum(replayed); got != want {
				t.Fatalf("seed %d, step %d: incremental checksum = %x, want %x", seed, step, got, want)
			}
			if other := loaded.checksum(); other != got {
				t.Fatalf("seed %d, step %d: checksum after a snapshot = %x, want %x", seed, step,
					other, got)
			}
		}
	}
}

func TestChecksumCoversDeferredEphemeralDeletion(t *testing.T) {
	d := treeWithLargeSession(t, NewestLevel)
	d.must(1, tiers.Op{Kind: tiers.OpCloseSession})
	got := d.checksum()
	if want := loadTree(t, snapshotOf(t, d.Tree)).checksum(); got != want ||
		got != recomputeChecksum(d.Tree) {
		t.Errorf("checksum = %x, want %x", got, want)
	}
}

// If this test fails because the algorithm has changed, increment ChecksumVersion. Otherwise a
// rolling upgrade would quarantine healthy members.
func TestChecksumOfVersion1IsStable(t *testing.T) {
	const want = uint64(0xee13ab60e2cc2f4b)
	old, err := os.ReadFile(format1)
	if err != nil {
		t.Fatal(err)
	}
	for name, tr := range map[string]*Tree{"replayed": variedTree(t), "format 1": loadTree(t, old)} {
		if got := tr.checksum().Sum(); got != want || ChecksumVersion != 1 {
			t.Errorf("%s: checksum = %#x, want %#x", name, got, want)
		}
	}
}

func TestChecksumDetectsEachKindOfDifference(t *testing.T) {
	edit := func(path string, change func(*state)) func(*Tree) {
		return func(tr *Tree) {
			z := tr.znode(path)
			change(z)
			tr.set(path, z)
		}
	}
	for name, change := range map[string]func(*Tree){
		"data":       edit("/ttl", func(z *state) { z.data = []byte("SET") }),
		"large data": edit("/größe", func(z *state) { z.data = bytes.Repeat([]byte("y"), 300) }),
		"null data":  edit("/secret", func(z *state) { z.data = nil }),
		"ACL": edit("/secret", func(z *state) {
			z.acl = newACL(nil,
				string(appendACL(nil, grantTo(tiers.PermAll, bob))))
		}),
		"version": edit("/ttl", func(z *state) { z.version++ }),
		"mtime":   edit("/ttl", func(z *state) { z.mtime++ }),
		"path":    func(tr *Tree) { tr.put("/other", tr.put("/ttl", stored{})) },
		"swap": func(tr *Tree) {
			secret, _ := tr.znodes.get("/secret")
			tr.put("/secret", tr.put("/ttl", secret))
		},
		"session":       func(tr *Tree) { tr.sessions.put(9, &session{timeout: time.Second}) },
		"ended session": func(tr *Tree) { tr.sessions.ended.add(9) },
		"member":        func(tr *Tree) { tr.Register("m2", [16]byte{}) },
		"rank":          func(tr *Tree) { tr.SetStandings([]Standing{{1, RankRemoved}}) },
		"level":         func(tr *Tree) { tr.Raise(1) },
		"zxid":          func(tr *Tree) { tr.zxid++ },
		"failed write": func(tr *Tree) {
			tr.ApplyBatch(0, &Batch{Origin: Origin{2, 1}, First: 1,
				Txns: []tiers.Txn{{Ops: []tiers.Op{createWithPath("/c", 0)}}}})
		},
	} {
		tr := variedTree(t)
		before := tr.checksum().Sum()
		if change(tr); tr.checksum().Sum() == before {
			t.Errorf("%s: the checksum did not change", name)
		}
	}
}

func TestChecksumAtRetainsRecentIndexes(t *testing.T) {
	d := newDriver(t)
	const last = 2*minCheckpoints + 1
	for index := uint64(1); index <= last; index++ {
		d.Checkpoint(index)
	}
	for index, want := range map[uint64]bool{1: false, last - minCheckpoints: true, last: true,
		last + 1: false} {
		if _, ok := d.ChecksumAt(index); ok != want {
			t.Errorf("ChecksumAt(%d) known = %v, want %v", index, ok, want)
		}
	}
	restoreByStages(t, d.Tree, 1, snapshotOf(t, New()))
	if _, ok := d.ChecksumAt(last); ok {
		t.Error("ChecksumAt returned a checksum from before a restore")
	}
}

func TestJournalReconstructsStateAtEarlierLogIndexes(t *testing.T) {
	w, tr := txnGenerator{rand.New(rand.NewPCG(1, 54))}, New()
	applyRandomTxns(t, w, tr, 100, 1000)
	tr.Checkpoint(1)
	j := tr.OpenJournal()
	defer j.Close()
	if first := j.First(); first != 1 {
		t.Errorf("First() = %d, want 1", first)
	}
	want := map[uint64]Checksum{1: tr.checksum()}
	for index := uint64(2); index < 50; index++ {
		applyRandomTxns(t, w, tr, 20, 1000)
		tr.Checkpoint(index)
		want[index] = tr.checksum()
	}
	for index, sum := range want {
		if l, err := j.List(index); err != nil || l.Checksum != sum {
			t.Fatalf("List(%d) failed with %v or has a checksum other than %x", index, err, sum)
		}
	}
	if _, err := j.List(50); !errors.Is(err, errJournalIndex) {
		t.Errorf("List of a future index = %v, want %v", err, errJournalIndex)
	}
	restoreByStages(t, tr, 2000, snapshotOf(t, New()))
	if _, err := j.List(1); !errors.Is(err, errJournalReplaced) {
		t.Errorf("List after a restore = %v, want %v", err, errJournalReplaced)
	}
}

// A journal records changes so that replicas can be compared at an earlier log index. If it is
// opened while a log entry is being applied, it covers only states from the end of that entry.
func TestJournalOpenedDuringEntryStartsAtNextCheckpoint(t *testing.T) {
	d := newDriver(t)
	d.Checkpoint(1)
	d.must(0, createWithPath("/a", 0))
	j := d.OpenJournal()
	defer j.Close()
	during := j.First()
	if d.Checkpoint(2); during != 0 || j.First() != 2 {
		t.Errorf("First() = %d during the entry and %d after it, want 0 and 2", during, j.First())
	}
}

func TestJournalListTruncatesLongPathsAndFailsWhenFull(t *testing.T) {
	d := newDriver(t)
	long := "/" + strings.Repeat("p", 2*maxListedPath)
	d.must(0, createWithPath(long, 0))
	d.Checkpoint(1)
	j := d.OpenJournal()
	defer j.Close()
	l, err := j.List(1)
	if err != nil {
		t.Fatal(err)
	}
	for _, z := range l.Bucket(int(hashString(long) % Buckets)) {
		if len(z.Path) > maxListedPath+len("...") {
			t.Errorf("listed path has %d bytes, want it truncated", len(z.Path))
		}
	}
	for large := make(packed, 1<<20); j.bytes <= maxJournalBytes; {
		j.record("/a", stored{packed: large})
	}
	if _, err := j.List(1); !errors.Is(err, errJournalFull) {
		t.Errorf("List of a full journal = %v, want %v", err, errJournalFull)
	}
}
