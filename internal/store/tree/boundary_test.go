package tree

import (
	"bytes"
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/testkit/boundary"
	"github.com/strata-coord/strata/tiers"
)

// Durations are encoded in milliseconds.
func wholeMillis(d *time.Duration) { *d = d.Truncate(time.Millisecond) }

func TestEntriesDecodeAtLimits(t *testing.T) {
	for seed := range uint64(500) {
		s := boundary.New(seed)
		want := boundary.Fill[Entry](s)
		want.Level = boundary.Pick(s, FirstLevel, NewestLevel)
		want.Register, want.Stage = boundary.Fill[Registration](s), boundary.Fill[Stage](s)
		want.History = &History{Room: s.Int64(), Rules: []HistoryRule{{Prefix: "/",
			Versions: math.MaxInt32, Age: time.Duration(math.MaxInt64).Truncate(time.Millisecond)}}}
		z := *boundary.Fill[Znode](s)
		z = Znode{Path: z.Path, Data: z.Data, ACL: z.ACL, Container: z.Container,
			TTL: z.TTL.Truncate(time.Millisecond),
			Stat: tiers.Stat{Ctime: s.Int64(), Mtime: s.Int64(), Version: s.Int32(), Aversion: s.Int32(),
				Cversion: s.Int32(), EphemeralOwner: z.Stat.EphemeralOwner}}
		want.Graft = &Graft{Znodes: []Znode{z}}
		for _, b := range want.Batches {
			for i := range b.Txns {
				clearUnloggedFields(&b.Txns[i])
			}
		}
		if got, err := DecodeEntry(AppendEntry(nil, want)); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: DecodeEntry = %+v, %v; want %+v", seed, got, err, want)
		}
		// The encoding omits trailing empty fields, so each field must also survive as the last.
		fields := reflect.ValueOf(want).Elem()
		for i := fields.NumField() - 1; i >= 0 && seed < 20; i-- {
			fields.Field(i).SetZero()
			if got, err := DecodeEntry(AppendEntry(nil, want)); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, first %d fields: DecodeEntry = %+v, %v; want %+v", seed, i, got, err, want)
			}
		}
	}
}

// clearUnloggedFields removes the parts of a transaction that the log does not store.
func clearUnloggedFields(txn *tiers.Txn) {
	txn.Waits, txn.Waited, txn.Splittable, txn.Exclusive = false, false, false, false
	txn.SessionGuard = false
	for i := range txn.Ops {
		op := &txn.Ops[i]
		op.Expired = false
		wholeMillis(&op.TTL)
		wholeMillis(&op.Timeout)
		if op.AutoCreate.Levels == 0 {
			op.AutoCreate = tiers.AutoCreate{}
		}
	}
}

// importAtLimits returns a tree that was imported from ZooKeeper with extreme counters, and that
// retains the history of all znodes.
func importAtLimits(t *testing.T, s boundary.Source, level Level) *Tree {
	b := NewBuilder()
	for _, path := range []string{"/a", "/b", "/a/x", "/b/x"} {
		creates := boundary.Pick(s, s.Int32(), -1, -minSequenceGap, math.MaxInt32-1)
		if creates == 0 {
			creates = 1 // the znode may have a child
		}
		b.Put(path, &migration.Znode{ACL: tiers.OpenACL, Ctime: s.Int64(), Mtime: s.Int64(),
			Czxid: tiers.Zxid(s.Int64()), Mzxid: tiers.Zxid(s.Int64()), Pzxid: tiers.Zxid(s.Int64()),
			Version: s.Int32(), Aversion: s.Int32(), Creates: creates})
	}
	cluster := &migration.Cluster{Key: []byte{byte(s.IntN(2))}, Time: time.UnixMilli(1),
		Zxid: boundary.Pick[tiers.Zxid](s, 1, math.MaxInt32, math.MaxUint32, maxZxid/2)}
	live := migration.Sessions{-1: time.Millisecond, math.MinInt64: math.MaxInt32 * time.Millisecond,
		math.MaxInt64: time.Second}
	tr := New()
	if err := tr.Restore(bytes.NewReader(snapshotOf(t, b.Tree(cluster, live, nil)))); err != nil {
		t.Fatal(err)
	}
	tr.Raise(level)
	tr.SetHistory(&History{Room: 1 << 20, Rules: []HistoryRule{{Prefix: "/", Versions: 2}}})
	return tr
}

// Writes, route changes and restores carry the counters across their limits. A snapshot of each
// resulting state, which is also the body of a backup, must load as the same state.
func TestSnapshotsDecodeAtLimits(t *testing.T) {
	const seeds, steps = 40, 12
	for seed := range uint64(seeds) {
		s := boundary.New(seed)
		w := txnGenerator{s.Rand}
		tr := importAtLimits(t, s, NewestLevel)
		backups := [][]byte{snapshotOf(t, tr), snapshotOf(t, importAtLimits(t, s, NewestLevel))}
		for step := range steps {
			switch s.IntN(8) {
			case 0, 1:
				restoreByStages(t, tr, 1, boundary.Pick(s, backups...))
			case 2:
				if err := tr.Reseed(1, []byte("new"), [16]byte{}); err != nil {
					t.Fatal(err)
				}
			case 3:
				z := Znode{Path: w.path(), ACL: tiers.OpenACL, Stat: *boundary.Fill[tiers.Stat](s),
					TTL: boundary.Pick(s, 0, time.Millisecond, tiers.MaxTTL)}
				z.Stat.EphemeralOwner = 0
				tr.Graft(1, &Graft{Settings: tr.Settings(), Znodes: []Znode{z}})
			default:
				applyRandomTxns(t, w, tr, 10, 1)
			}
			raw, back := snapshotOf(t, tr), New()
			if err := back.Restore(bytes.NewReader(raw)); err != nil {
				t.Fatalf("seed %d, step %d: Restore = %v, want nil", seed, step, err)
			}
			if !bytes.Equal(snapshotOf(t, back), raw) {
				t.Fatalf("seed %d, step %d: the loaded state differs from the saved one", seed, step)
			}
		}
	}
}

// A member of release 0.6.0 can supply a negative version when a route leaves the eventual tier.
func TestHistoryOfNegativeVersionSurvivesSnapshot(t *testing.T) {
	for level, want := range map[Level]int64{Level5: math.MinInt32, Level6: 0} {
		d := newDriver(t)
		d.Raise(level)
		d.SetHistory(&History{Room: 1 << 20, Rules: []HistoryRule{{Prefix: "/c", Versions: 2}}})
		d.Graft(1, &Graft{Znodes: []Znode{
			{Path: "/c", ACL: tiers.OpenACL, Stat: tiers.Stat{Version: math.MinInt32}},
		}})
		if got := d.reloaded().numbers("/c"); len(got) != 1 || got[0] != want {
			t.Errorf("level %d: version numbers = %v, want [%d]", level, got, want)
		}
	}
}

func TestRestoreKeepsChildrenWhenNegativeCounterReachesZero(t *testing.T) {
	b := NewBuilder()
	b.Put("/a", &migration.Znode{ACL: tiers.OpenACL, Creates: -1})
	b.Put("/a/x", &migration.Znode{ACL: tiers.OpenACL, Czxid: 1})
	d := newDriver(t)
	imported := b.Tree(&migration.Cluster{Key: []byte("k"), Zxid: 1, Time: time.UnixMilli(1)}, nil, nil)
	imported.level = Level2 // as releases up to 0.11.0 stored an import
	if err := d.Restore(bytes.NewReader(snapshotOf(t, imported))); err != nil {
		t.Fatal(err)
	}
	backup := snapshotOf(t, d.Tree)
	for _, level := range []Level{Level5, Level6} {
		if err := d.Restore(bytes.NewReader(backup)); err != nil {
			t.Fatal(err)
		}
		d.Raise(level)
		d.n = 0
		d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/a/x", Version: tiers.AnyVersion})
		restoreByStages(t, d.Tree, 2000, backup)
		if got := d.znode("/a").creates; level == Level5 && got != 0 {
			t.Errorf("counter of /a at level 5 = %d, want 0 as in release 0.6.0", got)
		}
	}
	if n := d.reloaded().znode("/a").stat().NumChildren; n != 1 {
		t.Errorf("children of /a after the restore = %d, want 1", n)
	}
}
