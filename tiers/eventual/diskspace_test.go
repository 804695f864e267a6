package eventual

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// tinyDisk simulates a disk of size bytes, shared by the files in dir and other bytes of other
// data.
func tinyDisk(dir string, size int64, other *atomic.Int64) *freespace.Watch {
	return &freespace.Watch{Space: func() (uint64, uint64, error) {
		used := other.Load()
		files, err := filepath.Glob(filepath.Join(dir, "*"))
		for _, f := range files {
			if i, err := os.Stat(f); err == nil {
				used += i.Size()
			}
		}
		return uint64(max(0, size-used)), uint64(size), err
	}}
}

// The journal leaves part of the disk reserve unused, frees space when records shrink, and persists
// all records once space is available.
func TestJournalRecoversFromNearlyFullDisk(t *testing.T) {
	dir := t.TempDir()
	var other atomic.Int64
	disk := tinyDisk(dir, 160<<20, &other) // the reserve is 40 MiB
	faketime.Test(t, func(t *testing.T) {
		m := crdt.New()
		j, err := openJournal(atomicfile.FS{}, dir, m, disk, nil, testLogger())
		if err != nil {
			t.Fatal(err)
		}
		s := &store{m: m}
		j.start(s.all, nil)
		seq := uint64(0)
		put := func(path string, size int) {
			seq++
			r := record(path, seq)
			r.Data = bytes.Repeat([]byte{1}, size)
			s.put(j, r)
		}
		const many = 40
		for i := range many { // peers replicate regardless of this member's free space
			put(fmt.Sprint("/n", i), 4<<20)
		}
		synctest.Wait() // Measure reads the state of the journal's goroutine
		if err := disk.Measure(); err != nil || disk.Now().Free < 10<<20 {
			t.Errorf("free space = %v, %v; want at least 10 MiB", disk.Now(), err)
		}
		for i := range many - 1 { // replace large records with small ones
			put(fmt.Sprint("/n", i), 1)
		}
		<-time.After(3 * retryDisk)
		synctest.Wait() // Measure reads the state of the journal's goroutine
		if err := disk.Measure(); err != nil || disk.Now().Short() {
			t.Errorf("free space after shrinking = %v, %v; want no shortage", disk.Now(), err)
		}
		if err := j.close(); err != nil {
			t.Fatal(err)
		}
		if got := load(t, dir).Len(); got != many {
			t.Errorf("%d records are on the disk, want %d", got, many)
		}
		// Opening the journal needs no free space.
		other.Store(155 << 20)
		again := crdt.New()
		j, err = openJournal(atomicfile.FS{}, dir, again, disk, nil, testLogger())
		if err != nil || again.Len() != many {
			t.Fatalf("reopened journal has %d records, %v; want %d", again.Len(), err, many)
		}
		if err := j.close(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestNearlyFullDiskRejectsLargeWritesFirst(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var free atomic.Int64
		dir := t.TempDir()
		c := newCluster(t, 1, func(cfg *Config) {
			cfg.Dir, cfg.DiskReserve = dir, 64<<20
			cfg.Space = func() (uint64, uint64, error) { return uint64(free.Load()), 10 << 30, nil }
		})
		try := func(path string, size int) error {
			op := create(path, tiers.Persistent)
			op.Data = make([]byte, size)
			_, err := tiers.Do(t.Context(), c.members[0].tier, tiers.Txn{Ops: []tiers.Op{op}})
			return err
		}
		for i, x := range []struct {
			free         int64 // MiB
			large, small bool
		}{{100, true, true}, {60, false, true}, {10, false, false}, {100, true, true}} {
			free.Store(x.free << 20)
			<-time.After(2 * retryDisk)
			for size, ok := range map[int]bool{500_000: x.large, 100: x.small} {
				path := fmt.Sprintf("/services/%d-%d", i, size)
				err := try(path, size)
				if ok != (err == nil) || err != nil &&
					!(errors.Is(err, tiers.ErrNoSpace) && errors.Is(err, tiers.ErrUnavailable)) {
					t.Errorf("create of %d bytes with %d MiB free = %v, want success %v (otherwise ErrNoSpace)",
						size, x.free, err, ok)
				}
				if err == nil {
					c.members[0].do(t, 0, tiers.Op{Kind: tiers.OpDelete, Path: path,
						Version: tiers.AnyVersion})
				}
			}
		}
	})
}

// The live records exceed the reserve, so a compaction no longer fits once space is short.
func TestJournalLeavesSpaceForItsCompaction(t *testing.T) {
	const diskSize, reserve, recordSize, live = 30 << 20, 4 << 20, 128 << 10, 64 // 8 MiB of data
	for name, pause := range map[string]time.Duration{"steady": 100 * time.Millisecond, "burst": 0} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			disk := tinyDisk(dir, diskSize, new(atomic.Int64))
			disk.Reserve = reserve
			faketime.Test(t, func(t *testing.T) {
				m := crdt.New()
				j, err := openJournal(atomicfile.FS{}, dir, m, disk, nil, testLogger())
				if err != nil {
					t.Fatal(err)
				}
				s := &store{m: m}
				j.start(s.all, nil)
				for seq := uint64(1); seq <= 5*live; seq++ {
					r := record(fmt.Sprint("/n", seq%live), seq)
					r.Data = make([]byte, recordSize)
					s.put(j, r)
					if err := j.sync(t.Context()); err != nil {
						t.Errorf("sync after write %d: %v", seq, err)
						break
					}
					<-time.After(pause)
					synctest.Wait()
					if room := j.room(); room.Short() {
						t.Errorf("the disk has %v after write %d, want no shortage", room, seq)
						break
					}
				}
				if err := j.close(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// Large writes are rejected slightly above the reserve, where the journal then stops growing.
func TestJournalIsCompactedAfterDeletesJustAboveReserve(t *testing.T) {
	const diskSize, reserve, recordSize, live = 30 << 20, 4 << 20, 128 << 10, 64
	dir := t.TempDir()
	var other atomic.Int64
	other.Store(diskSize - 2*reserve - live*recordSize)
	disk := tinyDisk(dir, diskSize, &other)
	disk.Reserve = reserve
	faketime.Test(t, func(t *testing.T) {
		m := crdt.New()
		j, err := openJournal(atomicfile.FS{}, dir, m, disk, nil, testLogger())
		if err != nil {
			t.Fatal(err)
		}
		s := &store{m: m}
		j.start(s.all, nil)
		putAll := func(first uint64, size int) {
			for seq := first; seq < first+live; seq++ {
				r := record(fmt.Sprint("/n", seq%live), seq)
				r.Data = make([]byte, size)
				s.put(j, r)
			}
			<-time.After(3 * retryDisk)
			synctest.Wait()
		}
		putAll(1, recordSize)
		room := j.room()
		other.Add(int64(room.Free - room.Reserve - recordSize/2))
		putAll(1+live, 0)
		if room := j.room(); room.Less(recordSize).Short() {
			t.Errorf("the disk has %v after the records have shrunk, want space for a write", room)
		}
		if err := j.close(); err != nil {
			t.Error(err)
		}
	})
}
