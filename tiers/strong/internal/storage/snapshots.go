package storage

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/deletion"
)

const (
	// unfinished is the name suffix of files and directories that are still being written or are
	// being deleted.
	unfinished = ".tmp"
	// stateFile and snapshotMeta are the two files of a snapshot. They are in a directory named
	// after the snapshot's ID.
	stateFile    = "state.bin"
	snapshotMeta = "meta.json"
)

// Snapshots is a file-based raft.SnapshotStore. The caller deletes old snapshots with Remove.
//
// It has the format of raft.FileSnapshotStore. That store cannot be opened without a free inode, and
// recreates a deleted data directory with each snapshot.
type Snapshots struct {
	dir      string
	fs       atomicfile.FS
	watch    *deletion.Watch
	log      hclog.Logger
	removals *remover
	// awaitReaders delays the removal of a snapshot until its readers are closed. Windows cannot
	// rename a directory that contains an open file.
	awaitReaders bool

	mu      sync.Mutex
	current *currentSnapshot // nil if there is no snapshot; guarded by mu
	// inUse holds the snapshots that have readers, by path, if awaitReaders is set. Guarded by mu.
	inUse map[string]*snapshotUse
}

// newSnapshots opens the store. current is the snapshot that scanDir has chosen, or nil.
func newSnapshots(o Options, current *snapshotFile) (*Snapshots, error) {
	log := o.Logger.Named("snapshots")
	s := &Snapshots{
		dir: filepath.Join(o.Dir, snapshotsDir), fs: o.Disk, watch: o.Files, log: log,
		removals: &remover{log: log}, awaitReaders: runtime.GOOS == "windows",
		inUse: make(map[string]*snapshotUse),
	}
	if err := removeUnfinished(s.dir); err != nil {
		return nil, err
	}
	s.setCurrent(current)
	return s, nil
}

// Close waits for pending deletions, and closes the files of the current snapshot.
func (s *Snapshots) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.inUse) // a reader that is closed later must not start a deletion
	s.removals.wait()
	if s.current != nil {
		for _, f := range s.current.files {
			f.Close()
		}
	}
	return nil
}

// removeUnfinished deletes the partial snapshots that a crash has left in dir.
func removeUnfinished(dir string) error {
	names, err := fs.Glob(os.DirFS(dir), "*"+unfinished)
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
	}
	return err
}

// Create implements raft.SnapshotStore.
func (s *Snapshots) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, configIndex uint64,
	_ raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.watch.CheckAll(); err != nil {
		return nil, err
	}
	if err := s.ensureDir(); err != nil {
		return nil, fmt.Errorf("create the directory for snapshots: %w", err)
	}
	made, err := newSink(s.fs, s.dir, raft.SnapshotMeta{
		Version: v, ID: fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli()),
		Index: index, Term: term, Configuration: c, ConfigurationIndex: configIndex,
	})
	if err != nil {
		return nil, fmt.Errorf("create a snapshot: %w", err)
	}
	made.stored = s.stored
	return made, nil
}

// ensureDir recreates the store's directory, which a cleanup job may have deleted while it was
// empty. It does not recreate the data directory.
func (s *Snapshots) ensureDir() error {
	if err := os.Mkdir(s.dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return s.fs.SyncDir(filepath.Dir(s.dir)) // even if it exists: an earlier sync may have failed
}

// List returns the snapshots whose metadata is readable, newest first. It returns
// deletion.ErrDeleted if the current one is missing.
func (s *Snapshots) List() (metas []*raft.SnapshotMeta, err error) {
	s.mu.Lock()
	all, err := s.list()
	s.mu.Unlock()
	for _, x := range all {
		if x.err != nil {
			s.log.Warn("ignoring a snapshot whose metadata is unreadable", "err", x.err)
			continue
		}
		metas = append(metas, &x.meta)
	}
	return metas, err
}

// Open opens a snapshot without verifying it.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	all, err := s.List()
	if err != nil {
		return nil, nil, err
	}
	for _, m := range all {
		if m.ID != id {
			continue
		}
		f, err := s.openState(filepath.Join(s.dir, id))
		if err != nil {
			return nil, nil, fmt.Errorf("open a snapshot: %w", err)
		}
		return m, f, nil
	}
	return nil, nil, fmt.Errorf("open snapshot %s: %w", id, fs.ErrNotExist)
}

// Remove deletes a snapshot in the background. It renames the snapshot first, so that a restart
// never sees a partially deleted one. It fails while a watched file is missing.
func (s *Snapshots) Remove(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, current := filepath.Join(s.dir, id), s.current
	err := s.watch.CheckAll()
	if err == nil {
		err = s.release(old)
	}
	if use := s.inUse[old]; err == nil && use != nil {
		use.removed = true
	} else if err == nil {
		err = s.discard(old)
	}
	if err != nil {
		if s.current != current {
			s.setCurrent(&current.snapshotFile)
		}
		return fmt.Errorf("remove a snapshot: %w", err)
	}
	return nil
}

// discard renames the snapshot at path, and schedules its deletion. The caller must hold s.mu.
func (s *Snapshots) discard(path string) error {
	if err := atomicfile.RenameWithoutSync(path, path+unfinished); err != nil {
		return err
	}
	s.removals.remove(path+unfinished, func() error { return os.RemoveAll(path + unfinished) })
	return nil
}

// snapshotFile describes a snapshot directory found on disk.
type snapshotFile struct {
	path string // path of the directory
	meta raft.SnapshotMeta
	err  error // why the snapshot is unusable, or nil
}

// listSnapshots returns the snapshots in dir, newest first, without modifying anything.
func listSnapshots(dir string) (all []snapshotFile, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), unfinished) {
			continue
		}
		s := snapshotFile{path: filepath.Join(dir, e.Name())}
		b, err := os.ReadFile(filepath.Join(s.path, snapshotMeta))
		if err == nil {
			err = json.Unmarshal(b, &s.meta)
		}
		if err != nil {
			s.err = fmt.Errorf("%w: %s: %w", ErrCorrupt, filepath.Join(s.path, snapshotMeta), err)
			// Recover the term and index from the directory name.
			_, _ = fmt.Sscanf(e.Name(), "%d-%d-", &s.meta.Term, &s.meta.Index)
		}
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b snapshotFile) int { return -compareSnapshots(&a.meta, &b.meta) })
	return all, nil
}

// compareSnapshots orders snapshots by term, index and ID, as Raft does.
func compareSnapshots(a, b *raft.SnapshotMeta) int {
	return cmp.Or(
		cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index), cmp.Compare(a.ID, b.ID),
	)
}

// check verifies the snapshot's state file with the given function.
func (s *snapshotFile) check(check func(io.Reader) error) error {
	path := filepath.Join(s.path, stateFile)
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	defer f.Close()
	if err := check(f); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
