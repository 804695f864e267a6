package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/sys/deletion"
)

func openWatched(t *testing.T, dir string, files *deletion.Watch) *Stores {
	t.Helper()
	s, err := Open(Options{Dir: dir, Logger: hclog.NewNullLogger(), SegmentSize: 16 << 10, Files: files})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestFirstWriteAfterDeletionFails(t *testing.T) {
	writes := map[string]func(*Stores) error{
		"entry": func(s *Stores) error { return s.Log.StoreLog(&raft.Log{Index: 1, Term: 1}) },
		"term":  func(s *Stores) error { return s.Stable.SetUint64([]byte(TermKey), 2) },
		"vote":  func(s *Stores) error { return s.Stable.(BoltStable).SetVote(2, []byte("a")) },
		"snapshot": func(s *Stores) error {
			_, err := s.Snapshots.Create(1, 1, 1, raft.Configuration{}, 1, nil)
			return err
		},
		"reopen": func(s *Stores) error {
			_, err := s.Reopen()
			return err
		},
	}
	for name, write := range writes {
		for _, replaced := range []bool{false, true} {
			dir := filepath.Join(t.TempDir(), "strong")
			s := openWatched(t, dir, new(deletion.Watch))
			err := os.Rename(dir, dir+".old")
			if replaced {
				err = errors.Join(err, os.CopyFS(dir, os.DirFS(dir+".old")))
			}
			if err := errors.Join(err, os.RemoveAll(dir+".old")); err != nil {
				t.Fatal(err)
			}
			if err := write(s); !errors.Is(err, deletion.ErrDeleted) {
				t.Errorf("%s, replaced %v: write = %v, want ErrDeleted", name, replaced, err)
			}
			if _, err := os.Stat(dir); !replaced && err == nil {
				t.Errorf("%s: the write has recreated the directory", name)
			}
		}
	}
}

func TestCompactionAndReopenAreNotDeletions(t *testing.T) {
	files := new(deletion.Watch)
	s := openWatched(t, t.TempDir(), files)
	store := func(from, to uint64) (err error) {
		for i := from; i <= to && err == nil; i++ {
			err = s.Log.StoreLog(&raft.Log{Index: i, Term: 1, Data: make([]byte, 6<<10)})
		}
		return err
	}
	reopen := func() (err error) {
		s.Log, err = s.Reopen() // waits for the deletions
		return err
	}
	err := errors.Join(store(1, 15), s.Log.DeleteRange(1, 5), s.Log.DeleteRange(11, 15), reopen(),
		store(11, 14), s.Log.DeleteRange(6, 14), store(30, 31), reopen(), files.CheckAll())
	if err != nil {
		t.Error(err)
	}
}

func TestDeletionOfAnyStoreFileIsDetected(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		for name, pattern := range map[string]string{
			"full segment":       "log/*-0000000000000000.wal",
			"last segment":       "log/*-0000000000000001.wal",
			"list of segments":   "log/" + metaFile,
			"stable store":       stableFile,
			"snapshot directory": snapshotsDir,
		} {
			dir, files := t.TempDir(), new(deletion.Watch)
			s := openWatched(t, dir, files)
			err := errors.Join(appendEntries(s, 1, 12, 1), appendEntries(s, 13, 13, 1))
			if restarted {
				err, files = errors.Join(err, s.Close()), new(deletion.Watch)
				s = openWatched(t, dir, files)
			}
			paths, _ := filepath.Glob(filepath.Join(dir, pattern))
			if err != nil || len(paths) != 1 {
				t.Fatalf("%s: found %v, %v; want one file", name, paths, err)
			}
			if err := os.Remove(paths[0]); err != nil {
				t.Fatal(err)
			}
			if _, err := s.Snapshots.List(); pattern == snapshotsDir && !errors.Is(err, deletion.ErrDeleted) {
				t.Errorf("restarted %v: List without its directory = %v, want ErrDeleted", restarted, err)
			}
			if err := files.CheckAll(); !errors.Is(err, deletion.ErrDeleted) {
				t.Errorf("restarted %v: CheckAll without the %s = %v, want ErrDeleted", restarted, name, err)
			}
		}
	}
}
