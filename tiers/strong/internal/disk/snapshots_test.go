package disk

import (
	"errors"
	"io"
	"log/slog"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// intact is the only content of a snapshot that passes the check in a snapshotFixture.
const intact = "intact"

// snapshotFixture is a Snapshots store on a simulated disk.
type snapshotFixture struct {
	*Snapshots
	t    *testing.T
	disk *simdisk.Disk
}

// newSnapshotFixture returns a store that has started with intact snapshots at the given indexes,
// and with the log entries first to last.
func newSnapshotFixture(t *testing.T, first, last uint64, indexes ...uint64) *snapshotFixture {
	t.Helper()
	f := &snapshotFixture{t: t, disk: simdisk.New(1, time.Millisecond)}
	log, _, store := f.disk.Open()
	var err error
	for i := max(first, 1); i <= last; i++ {
		err = errors.Join(err, log.StoreLog(&raft.Log{Index: i, Term: 1}))
	}
	for _, index := range indexes {
		err = errors.Join(err, writeSnapshot(store, index, intact, true))
	}
	if err != nil {
		t.Fatal(err)
	}
	f.Snapshots, err = NewSnapshots(SnapshotsConfig{
		Disk: newDisk(false), Store: store, Log: log, Logger: slog.New(slog.DiscardHandler),
		Running: func() bool { return true },
		Check: func(r io.Reader) error {
			b, err := io.ReadAll(r)
			if err == nil && string(b) != intact {
				return errors.New("checksum mismatch")
			}
			return err
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func writeSnapshot(store raft.SnapshotStore, index uint64, content string, own bool) error {
	sink, err := store.Create(1, index, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		return err
	}
	if own {
		Own(sink)
	}
	if _, err := io.WriteString(sink, content); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// wantListed checks the indexes of the snapshots in store, newest first, and returns their IDs.
func (f *snapshotFixture) wantListed(when string, store raft.SnapshotStore, want ...uint64) (ids []string) {
	f.t.Helper()
	all, err := store.List()
	var got []uint64
	for _, m := range all {
		got, ids = append(got, m.Index), append(ids, m.ID)
	}
	if err != nil || !slices.Equal(got, want) {
		f.t.Fatalf("snapshots %s = %v, %v; want %v", when, got, err, want)
	}
	return ids
}

func TestOlderSnapshotIsDeletedOnlyAfterNewOneIsDurable(t *testing.T) {
	for name, c := range map[string]struct {
		fails simdisk.Call
		want  []uint64
	}{
		"no failure":   {simdisk.Call{Op: simdisk.Probe}, []uint64{30, 20}},
		"create fails": {simdisk.Call{Op: simdisk.CreateSnapshot}, []uint64{20, 10}},
		"write fails":  {simdisk.Call{Op: simdisk.WriteSnapshot}, []uint64{20, 10}},
		"commit fails": {simdisk.Call{Op: simdisk.CommitSnapshot}, []uint64{20, 10}},
		// The new snapshot is visible, but a power failure could still lose it.
		"last sync fails": {simdisk.Call{Op: simdisk.CommitSnapshot, Done: true}, []uint64{30, 20, 10}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				f := newSnapshotFixture(t, 1, 30, 10, 20)
				var wantErr error
				f.disk.SetHooks(simdisk.Hooks{Intercept: func(call simdisk.Call) simdisk.Injection {
					if call.Op != c.fails.Op || call.Done != c.fails.Done {
						return simdisk.Injection{Delay: time.Minute} // far beyond the deadline
					}
					wantErr = syscall.EIO
					return simdisk.Injection{Err: wantErr}
				}})
				if err := writeSnapshot(f, 30, intact, true); !errors.Is(err, wantErr) {
					t.Errorf("storing a snapshot = %v, want %v", err, wantErr)
				}
				f.disk.SetHooks(simdisk.Hooks{})
				f.wantListed("afterwards", f.SnapshotStore, c.want...)
			})
		})
	}
}

func TestReceivedSnapshotReplacesOlderOnesOnlyOnceRestored(t *testing.T) {
	for name, c := range map[string]struct {
		restored bool
		want     []uint64
	}{
		"restored":     {true, []uint64{30, 20}},
		"not restored": {false, []uint64{20, 10}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				f := newSnapshotFixture(t, 1, 20, 10, 20)
				if err := writeSnapshot(f, 30, intact, false); err != nil {
					t.Fatal(err)
				}
				ids := f.wantListed("before the restore", f.SnapshotStore, 30, 20, 10)
				f.Restored(ids[0], c.restored)
				f.wantListed("after the restore", f.SnapshotStore, c.want...)
				f.disk.Spoil(simdisk.NewestSnapshot)
				if _, _, err := f.Open(f.wantListed("later", f, c.want...)[0]); err == nil {
					t.Error("Open of a snapshot that was corrupted later succeeded, want an error")
				}
			})
		})
	}
}

func TestCorruptOrOutdatedSnapshotIsNotStored(t *testing.T) {
	for name, c := range map[string]struct {
		index   uint64
		content string
		own     bool
	}{
		"received corrupt":  {30, "corrupt", false},
		"received outdated": {19, intact, false},
		"own outdated":      {19, intact, true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				f := newSnapshotFixture(t, 1, 20, 10, 20)
				if err := writeSnapshot(f, c.index, c.content, c.own); err == nil {
					t.Error("storing the snapshot succeeded, want an error")
				}
				f.wantListed("afterwards", f.SnapshotStore, 20, 10)
			})
		})
	}
}

func TestKeepCountsOnlyIntactSnapshots(t *testing.T) {
	for name, c := range map[string]struct {
		keep    int
		corrupt []int // positions in the list of the snapshots 30, 20 and 10
		want    []uint64
		needed  bool
	}{
		"two":                 {2, nil, []uint64{30, 20}, false},
		"one":                 {1, nil, []uint64{30}, false},
		"two, newest corrupt": {2, []int{0}, []uint64{30, 20, 10}, true},
		"one, newest corrupt": {1, []int{0}, []uint64{30, 20}, true},
		"two, second corrupt": {2, []int{1}, []uint64{30, 10}, false},
		"one, all corrupt":    {1, []int{0, 1, 2}, []uint64{30, 20, 10}, true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				f := newSnapshotFixture(t, 1, 30, 10, 20, 30)
				ids := f.wantListed("at the start", f, 30, 20, 10)
				for _, i := range c.corrupt {
					f.Spoiled(ids[i], errors.New("checksum mismatch"))
				}
				f.Keep(c.keep)
				f.wantListed("after Keep", f.SnapshotStore, c.want...)
				if got := f.Needed(); got != c.needed {
					t.Errorf("Needed() = %v, want %v", got, c.needed)
				}
			})
		})
	}
}

// Raft falls back to an older snapshot if it cannot read the newest one.
func TestOlderSnapshotIsListedOnlyIfLogLeadsToNewest(t *testing.T) {
	for name, c := range map[string]struct {
		first, last uint64
		want        []uint64
	}{
		"exactly the entries between": {11, 20, []uint64{20, 10}},
		"first entry missing":         {12, 25, []uint64{20}},
		"last entry missing":          {1, 19, []uint64{20}},
		"empty log":                   {0, 0, []uint64{20}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				f := newSnapshotFixture(t, c.first, c.last, 10, 20)
				f.wantListed("at the start", f, c.want...)
			})
		})
	}
}
