package zkdata

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/tiers"
)

// Real servers wrote the directories in testdata, and were killed under writes.
const (
	withoutSnapshot = "testdata/3.4.14-no-snapshot"
	gzipTorn        = "testdata/3.6.4-gz-torn" // half of the last record was zeroed
	snappyFuzzy     = "testdata/3.9.5-snappy"  // the snapshot's ACL table is incomplete
)

func dirsAt(dir string) Dirs { return Dirs{Snapshots: dir, Logs: dir} }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func copyOf(t *testing.T, fixture string) string {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(fixture)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func snapshotOf(t *Tree) []byte {
	var b bytes.Buffer
	must(0, WriteSnapshot(&b, t.Export()))
	return b.Bytes()
}

func TestLoadMatchesZooKeepersDigest(t *testing.T) {
	for _, dir := range []string{gzipTorn, snappyFuzzy} {
		s := must(Load(dirsAt(dir)))
		if !s.Verified() {
			t.Errorf("%s: the digest was not verified", dir)
		}
		again := must(ReadSnapshot(bytes.NewReader(snapshotOf(s.Tree)), s.Zxid))
		if !reflect.DeepEqual(again.nodes, s.nodes) || !reflect.DeepEqual(again.Sessions, s.Sessions) {
			t.Errorf("%s: writing and reading a snapshot changes the tree", dir)
		}
	}
}

func TestTruncatedSnapshotIsSkipped(t *testing.T) {
	dir, want := copyOf(t, snappyFuzzy), collector{}
	must(Load(dirsAt(snappyFuzzy))).Convert(want, 1)
	for _, size := range []int64{5000, 10, 0} {
		must(0, os.Truncate(filepath.Join(dir, "snapshot.a44.snappy"), size))
		got := collector{}
		if must(Load(dirsAt(dir))).Convert(got, 1); !reflect.DeepEqual(got, want) {
			t.Errorf("size %d: the previous snapshot yields a different tree", size)
		}
	}
}

func TestMissingFilesAreRefused(t *testing.T) {
	for _, names := range [][]string{
		{"snapshot.989.snappy", "snapshot.a44.snappy"},
		{"snapshot.a44.snappy", "log.98b"},
		{"log.98b", "log.a48"},
	} {
		dir := copyOf(t, snappyFuzzy)
		for _, name := range names {
			must(0, os.Remove(filepath.Join(dir, name)))
		}
		if _, err := Load(dirsAt(dir)); !errors.Is(err, ErrIncomplete) ||
			!strings.Contains(err.Error(), dir) {
			t.Errorf("Load() without %v = %v, want ErrIncomplete with the directory", names, err)
		}
	}
}

// TestFlippedBitsAreRefused checks that no single-bit error silently changes the result.
func TestFlippedBitsAreRefused(t *testing.T) {
	log := must(os.ReadFile(withoutSnapshot + "/log.1"))
	tree := must(Load(dirsAt(withoutSnapshot))).Tree
	want := snapshotOf(tree)
	random := rand.New(rand.NewPCG(1, 2))
	flip := func(b []byte) []byte {
		b = bytes.Clone(b)
		b[random.IntN(len(b))] ^= 1 << random.IntN(8)
		return b
	}
	for range 200 {
		got := initialTree()
		if got.ApplyTail(bytes.NewReader(flip(log))) == nil && !bytes.Equal(snapshotOf(got), want) {
			t.Fatal("a corrupt log yields a different tree")
		}
		if _, err := ReadSnapshot(bytes.NewReader(flip(want)), tree.Zxid); err == nil {
			t.Fatal("a corrupt snapshot is accepted")
		}
	}
}

type collector map[string]migration.Znode

func (c collector) Put(path string, z *migration.Znode) { c[path] = *z }
func (c collector) Remove(path string)                  { delete(c, path) }

// Part of the log is loaded first. The remaining transactions come from disk or from a peer.
func TestIncrementalLoadEqualsFullLoad(t *testing.T) {
	full, want := must(Load(dirsAt(snappyFuzzy))), collector{}
	full.Convert(want, full.NextZxid())
	for _, fromPeer := range []bool{false, true} {
		dir := copyOf(t, snappyFuzzy)
		last := filepath.Join(dir, "log.a48")
		must(0, os.Truncate(last, 1000))
		s, got := must(Load(Dirs{Snapshots: dir, Logs: dir, Live: true})), collector{}
		s.Convert(got, s.NextZxid())
		if s.Zxid >= full.Zxid {
			t.Fatal("the preload is not behind")
		}
		if fromPeer {
			var tail bytes.Buffer
			must(0, WriteTail(&tail, dirsAt(snappyFuzzy), s.Zxid))
			must(0, s.ApplyTail(&tail))
		} else {
			must(0, s.CatchUp(dirsAt(snappyFuzzy)))
			if err := s.CatchUp(dirsAt(dir)); !errors.Is(err, ErrIncomplete) {
				t.Errorf("a truncated log is not detected: %v", err)
			}
		}
		if s.Convert(got, s.NextZxid()); !reflect.DeepEqual(got, want) {
			t.Errorf("fromPeer=%v: the trees differ", fromPeer)
		}
	}
	if err := WriteTail(new(bytes.Buffer), dirsAt(snappyFuzzy), 1<<32); !errors.Is(err, ErrIncomplete) {
		t.Errorf("WriteTail() after an unknown transaction = %v, want ErrIncomplete", err)
	}
}

func TestConvertDecodesSpecialEphemeralOwners(t *testing.T) {
	tree, got := initialTree(), collector{}
	tree.Sessions[ttlOwner|7] = time.Second
	for path, owner := range map[string]tiers.SessionID{
		"/container": containerOwner, "/ttl": ttlOwner | 5, "/old-ttl": containerOwner | 5,
		"/server-255": ttlOwner | 7, "/orphan": 42,
	} {
		tree.set(path, &node{acl: tiers.OpenACL, owner: owner})
	}
	tree.Convert(got, 9)
	if _, kept := got["/orphan"]; kept || got["/"].Pzxid != 9 || !got["/container"].Container ||
		got["/ttl"].TTL != 5*time.Millisecond || got["/old-ttl"].TTL != 5*time.Millisecond ||
		got["/server-255"].Owner != ttlOwner|7 {
		t.Errorf("znodes = %+v, want a container, two TTL znodes, one ephemeral and no orphan",
			got)
	}
}

func TestHugeLengthFieldsCauseNoLargeAllocations(t *testing.T) {
	huge := string(binary.BigEndian.AppendUint32(nil, maxField))
	zeros := strings.Repeat("\x00", 8)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, rest := range []string{huge, zeros[:4] + huge, zeros + huge} {
		if _, err := ReadSnapshot(strings.NewReader(snapshotMagic+zeros+rest), 0); err == nil {
			t.Errorf("%q is accepted", rest)
		}
	}
	must(0, initialTree().ApplyTail(strings.NewReader(logMagic+zeros+zeros+huge)))
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 4<<20 {
		t.Errorf("allocated %d bytes, want at most 4 MiB", after.TotalAlloc-before.TotalAlloc)
	}
}

// exercise converts a tree that the parsers have accepted, and checks its snapshot.
func exercise(t *testing.T, tree *Tree) {
	tree.Convert(collector{}, 1)
	if _, _, err := readSnapshot(bytes.NewReader(snapshotOf(tree)), 1<<62); errors.Is(err,
		errTruncated) {
		t.Error("the snapshot of an accepted tree is truncated")
	}
}

func FuzzSnapshot(f *testing.F) {
	f.Add(snapshotOf(must(Load(dirsAt(gzipTorn))).Tree), false)
	f.Add(must(os.ReadFile(snappyFuzzy+"/snapshot.a44.snappy")), true)
	f.Fuzz(func(t *testing.T, b []byte, compressed bool) {
		tree, _, err := readSnapshot(bytes.NewReader(b), 1<<62)
		if compressed {
			tree, _, err = readSnapshot(&snappyReader{d: decoder{r: bytes.NewReader(b)}}, 1<<62)
		}
		if err == nil {
			exercise(t, tree)
		}
	})
}

func FuzzLog(f *testing.F) {
	f.Add(must(os.ReadFile(withoutSnapshot + "/log.1")))
	f.Fuzz(func(t *testing.T, b []byte) {
		if tree := initialTree(); tree.ApplyTail(bytes.NewReader(b)) == nil {
			exercise(t, tree)
		}
	})
}

// FuzzTxn reaches the code that checksums shield from FuzzLog.
func FuzzTxn(f *testing.F) {
	must(0, eachTxn(bytes.NewReader(must(os.ReadFile(gzipTorn+"/log.291"))), func(txn []byte) error {
		f.Add(bytes.Clone(txn))
		return nil
	}))
	f.Fuzz(func(t *testing.T, txn []byte) {
		if tree := initialTree(); tree.apply(txn) == nil {
			exercise(t, tree)
		}
	})
}

func TestMutatedTransactionsApplyOrReturnErrCorrupt(t *testing.T) {
	random, tree := rand.New(rand.NewPCG(3, 4)), must(Load(dirsAt(gzipTorn))).Tree
	must(0, eachTxn(bytes.NewReader(must(os.ReadFile(gzipTorn+"/log.e1"))), func(txn []byte) error {
		for range 20 {
			b := bytes.Clone(txn)
			b[random.IntN(len(b))] = byte(random.Uint32())
			if err := tree.apply(b[:len(b)-random.IntN(2)*random.IntN(len(b))]); err != nil &&
				!errors.Is(err, ErrCorrupt) {
				return err
			}
		}
		return nil
	}))
	exercise(t, tree)
}
