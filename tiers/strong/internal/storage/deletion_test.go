package storage

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	walfs "github.com/hashicorp/raft-wal/fs"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/deletion"
	"github.com/strata-coord/strata/internal/testkit/platform"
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
	platform.SkipOnWindows(t, platform.OpenFiles)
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
	platform.SkipOnWindows(t, platform.OpenFiles)
	for _, restarted := range []bool{false, true} {
		for name, pattern := range map[string]string{
			"full segment":      "log/*-0000000000000000.wal",
			"last segment":      "log/*-0000000000000001.wal",
			"list of segments":  "log/" + metaFile,
			"stable store":      stableFile,
			"snapshot":          "snapshots/*/" + stateFile,
			"snapshot metadata": "snapshots/*/" + snapshotMeta,
		} {
			dir, files := t.TempDir(), new(deletion.Watch)
			s := openWatched(t, dir, files)
			err := errors.Join(appendEntries(s, 1, 12, 1), appendEntries(s, 13, 13, 1))
			mustStoreSnapshot(t, s, 5)
			if restarted {
				err, files = errors.Join(err, s.Close()), new(deletion.Watch)
				s = openWatched(t, dir, files)
			}
			paths, _ := filepath.Glob(filepath.Join(dir, pattern))
			if err != nil || len(paths) != 1 {
				t.Fatalf("%s: found %v, %v; want one file", name, paths, err)
			}
			content, err := os.ReadFile(paths[0])
			if err := errors.Join(err, os.Remove(paths[0])); err != nil {
				t.Fatal(err)
			}
			if err := files.CheckAll(); !errors.Is(err, deletion.ErrDeleted) {
				t.Errorf("restarted %v: CheckAll without the %s = %v, want ErrDeleted", restarted, name, err)
			}
			if _, err := s.Snapshots.List(); name == "snapshot metadata" && !errors.Is(err, deletion.ErrDeleted) {
				t.Errorf("restarted %v: List without the %s = %v, want ErrDeleted", restarted, name, err)
			}
			if err := os.WriteFile(paths[0], append(content, ' '), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := files.CheckAll(); !errors.Is(err, deletion.ErrDeleted) {
				t.Errorf("restarted %v: CheckAll with a longer %s = %v, want ErrDeleted", restarted, name, err)
			}

			if err := os.Truncate(paths[0], int64(len(content))); err != nil {
				t.Fatal(err)
			}
			want := deletion.ErrDeleted
			if strings.HasPrefix(name, "snapshot") {
				want = nil
			}
			if err := files.CheckAll(); !errors.Is(err, want) {
				t.Errorf("restarted %v: CheckAll with a copy of the %s = %v, want %v", restarted, name, err, want)
			}
		}
	}
}

// mustStoreSnapshot stores an empty snapshot, and returns its ID.
func mustStoreSnapshot(t *testing.T, s *Stores, index uint64) string {
	t.Helper()
	sink, err := s.Snapshots.Create(1, index, 1, raft.Configuration{}, 1, nil)
	if err == nil {
		err = sink.Close()
	}
	if err != nil {
		t.Fatalf("store a snapshot at index %d: %v", index, err)
	}
	return sink.ID()
}

func TestEmptySnapshotDirectoryIsRecreated(t *testing.T) {
	dir, files := t.TempDir(), new(deletion.Watch)
	s := openWatched(t, dir, files)
	if err := errors.Join(os.Remove(filepath.Join(dir, snapshotsDir)), files.CheckAll()); err != nil {
		t.Fatal(err)
	}
	if all, err := s.Snapshots.List(); err != nil || len(all) > 0 {
		t.Errorf("List() = %v, %v, want no snapshot", all, err)
	}
	mustStoreSnapshot(t, s, 1)
}

func TestOnlyCurrentSnapshotIsWatched(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	dir, files := t.TempDir(), new(deletion.Watch)
	s := openWatched(t, dir, files)
	// expectWatched moves a snapshot away and back.
	expectWatched := func(desc, id string, want error) {
		t.Helper()
		path, aside := filepath.Join(dir, snapshotsDir, id), filepath.Join(dir, "aside")
		if err := os.Rename(path, aside); err != nil {
			t.Fatal(err)
		}
		_, listErr := s.Snapshots.List()
		for op, err := range map[string]error{"List": listErr, "CheckAll": files.CheckAll()} {
			if !errors.Is(err, want) {
				t.Errorf("%s without %s = %v, want %v", op, desc, err, want)
			}
		}
		if err := errors.Join(os.Rename(aside, path), files.CheckAll()); err != nil {
			t.Fatalf("put %s back: %v", desc, err)
		}
	}
	remove := func(id string) {
		t.Helper()
		if err := errors.Join(s.Snapshots.Remove(id), files.CheckAll()); err != nil {
			t.Fatalf("remove snapshot %s: %v", id, err)
		}
	}
	second, third, first := mustStoreSnapshot(t, s, 2), mustStoreSnapshot(t, s, 3), mustStoreSnapshot(t, s, 1)
	expectWatched("the newest snapshot", third, deletion.ErrDeleted)
	expectWatched("the previous snapshot", second, nil)
	expectWatched("an older snapshot that finished later", first, nil)
	remove(third) // as after a failed installation
	expectWatched("the newest remaining snapshot", second, deletion.ErrDeleted)
	remove(first)
	expectWatched("the only snapshot", second, deletion.ErrDeleted)

	obstacle := filepath.Join(dir, snapshotsDir, second+unfinished)
	if err := os.WriteFile(obstacle, nil, 0o600); err != nil || s.Snapshots.Remove(second) == nil {
		t.Fatalf("Remove succeeded despite an obstacle, whose creation returned %v", err)
	}
	expectWatched("a snapshot whose removal has failed", second, deletion.ErrDeleted)
	os.Remove(obstacle)
	remove(second)
}

// The older snapshot may be all that is left.
func TestNoSnapshotIsRemovedWhileCurrentOneIsMissing(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	dir := t.TempDir()
	s := openWatched(t, dir, new(deletion.Watch))
	older, current := mustStoreSnapshot(t, s, 1), mustStoreSnapshot(t, s, 2)
	if err := os.RemoveAll(filepath.Join(dir, snapshotsDir, current)); err != nil {
		t.Fatal(err)
	}
	if err := s.Snapshots.Remove(older); !errors.Is(err, deletion.ErrDeleted) {
		t.Errorf("Remove() = %v, want ErrDeleted", err)
	}
}

// A segment can disappear after reopen has checked all files.
func TestMissingSegmentIsNeitherRecreatedNorReplacedByCopy(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	dir := t.TempDir()
	d := dataFS{VFS: walfs.New(), watch: new(deletion.Watch)}
	f, err := d.Create(dir, "segment", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	path := filepath.Join(dir, "segment")
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Create(dir, "segment", 0); !errors.Is(err, deletion.ErrDeleted) {
		t.Errorf("Create() = %v, want ErrDeleted", err)
	}
	copied, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		t.Fatalf("Create has recreated the segment: %v", err)
	}
	copied.Close()
	if _, err := d.OpenWriter(dir, "segment"); !errors.Is(err, deletion.ErrDeleted) {
		t.Errorf("OpenWriter() of a copy = %v, want ErrDeleted", err)
	}
	if _, err := d.OpenReader(dir, "segment"); !errors.Is(err, deletion.ErrDeleted) {
		t.Errorf("OpenReader() of a copy = %v, want ErrDeleted", err)
	}
}

func TestOpenSurvivesCleanupOfEmptySnapshotDirectory(t *testing.T) {
	dir := t.TempDir()
	cleanUp := func(*os.File) error { return os.RemoveAll(filepath.Join(dir, snapshotsDir)) }
	s, err := Open(Options{Dir: dir, Logger: hclog.NewNullLogger(), Disk: atomicfile.FS{Fsync: cleanUp}})
	if err != nil {
		t.Fatalf("Open = %v, want nil", err)
	}
	if err := s.Close(); err != nil {
		t.Errorf("Close = %v, want nil", err)
	}
}
