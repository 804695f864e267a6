package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func openOnce(t *testing.T, o Options, use func(*Stores) error) error {
	t.Helper()
	o.Logger = hclog.NewNullLogger()
	s, err := Open(o)
	if err != nil {
		return err
	}
	if use != nil {
		if err := use(s); err != nil {
			t.Fatal(err)
		}
	}
	return s.Close()
}

// Open repeats a first start that was interrupted at any point, but rejects an incomplete directory
// that has held state.
func TestOpenResumesInterruptedInitialization(t *testing.T) {
	for _, left := range [][]string{
		{},
		{"log"},
		{"log", "log/wal-meta.db.tmp"},
		{"log", "log/wal-meta.db"},
		{"log", "log/wal-meta.db", "log/flushed", "log/00000000000000000001-0000000000000000.wal"},
		{
			"log", "log/wal-meta.db", "log/00000000000000000001-0000000000000000.wal", "snapshots",
			"stable.db.tmp",
		},
	} {
		whole, dir := t.TempDir(), t.TempDir()
		if err := openOnce(t, Options{Dir: whole}, nil); err != nil {
			t.Fatal(err)
		}
		for _, name := range left {
			info, err := os.Stat(filepath.Join(whole, name))
			switch {
			case err == nil && info.IsDir():
				err = os.Mkdir(filepath.Join(dir, name), 0o700)
			default: // temporary files are left empty
				b, _ := os.ReadFile(filepath.Join(whole, name))
				err = os.WriteFile(filepath.Join(dir, name), b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := openOnce(
			t, Options{Dir: dir, Established: true}, nil,
		); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Open of an established member with only %v = %v, want ErrCorrupt", left, err)
		}
		if err := openOnce(
			t, Options{Dir: dir},
			func(s *Stores) error { return s.Log.StoreLog(&raft.Log{Index: 1, Term: 1}) },
		); err != nil {
			t.Errorf("Open of a new member with only %v = %v, want success", left, err)
		}
		if err := os.Remove(filepath.Join(dir, stableFile)); err != nil {
			t.Fatal(err)
		}
		if err := openOnce(t, Options{Dir: dir}, nil); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Open with a log entry but no stable store = %v, want ErrCorrupt", err)
		}
	}
}

// Replace swaps the state atomically. Settle completes a swap that a crash interrupted.
func TestReplaceIsAtomic(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	store := func(last uint64) func(*Stores) error {
		return func(s *Stores) error {
			var xs []*raft.Log
			for i := uint64(1); i <= last; i++ {
				xs = append(xs, &raft.Log{Index: i, Term: 1})
			}
			return s.Log.StoreLogs(xs)
		}
	}
	last := func() (last uint64) {
		t.Helper()
		if err := openOnce(
			t, Options{Dir: dir},
			func(s *Stores) (err error) { last, err = s.Log.LastIndex(); return err },
		); err != nil {
			t.Fatal(err)
		}
		return last
	}
	if err := openOnce(t, Options{Dir: dir}, store(1)); err != nil {
		t.Fatal(err)
	}
	o := Options{Logger: hclog.NewNullLogger()}
	errNo := errors.New("no")
	if _, err := Replace(
		dir, o, func(*Stores) error { return errNo },
	); !errors.Is(err, errNo) || last() != 1 {
		t.Errorf("failing Replace = %v with last index %d, want the callback's error and 1",
			err, last())
	}
	old, err := Replace(dir, o, store(7))
	if err != nil || last() != 7 {
		t.Fatalf("Replace = %v with last index %d, want nil and 7", err, last())
	}
	if err := os.Rename(dir, dir+readySuffix); err != nil {
		t.Fatal(err)
	}
	if err := Settle(dir); err != nil || last() != 7 {
		t.Errorf("Settle after a crash = %v with last index %d, want nil and 7", err, last())
	}
	if err := errors.Join(os.RemoveAll(dir), os.Rename(old, dir)); err != nil || last() != 1 {
		t.Errorf("restoring the old state = %v with last index %d, want nil and 1", err, last())
	}
}

func TestDirectoryNameIsNotUsedAsPattern(t *testing.T) {
	for _, name := range []string{"data[1]", "data["} {
		t.Run(name, func(t *testing.T) {
			o := Options{Dir: filepath.Join(t.TempDir(), name), SegmentSize: 64 << 10}
			partial := filepath.Join(o.Dir, snapshotsDir, "1-2-3"+unfinished)
			if err := os.MkdirAll(partial, 0o700); err != nil {
				t.Fatal(err)
			}
			store := func(s *Stores) error { return s.Log.StoreLog(&raft.Log{Index: 1, Term: 1}) }
			if err := openOnce(t, o, store); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(partial); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("Stat of a partial snapshot after Open = %v, want ErrNotExist", err)
			}

			if err := os.Remove(filepath.Join(o.Dir, logDir, metaFile)); err != nil {
				t.Fatal(err)
			}
			left, err := Salvage(o.Dir)
			if err != nil {
				t.Fatal(err)
			}
			if left.Last() != 1 {
				t.Errorf("Salvage without %s found entries up to %d, want 1", metaFile, left.Last())
			}
		})
	}
}

func TestSmallDisksHaveSmallSegments(t *testing.T) {
	for diskMiB, want := range map[uint64]int{0: 16, 8: 1, 100: 3, 300: 9, 512: 16, 1 << 20: 16} {
		if got := segmentSizeFor(diskMiB << 20); got != want<<20 {
			t.Errorf("segmentSizeFor(%d MiB) = %d bytes, want %d MiB", diskMiB, got, want)
		}
	}
}
