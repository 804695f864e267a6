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
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	snapshotsKept = 2
	// unfinished is the end of the name of what is not written to its end, or is being removed.
	unfinished = ".tmp"
	// stateFile and snapshotMeta are the files of a snapshot, in the directory that is named by its
	// ID.
	stateFile    = "state.bin"
	snapshotMeta = "meta.json"
	// flushEvery is how much of a snapshot is flushed at once. Raft's own flushes all of it in the
	// end, and the log's flushes would wait for that.
	flushEvery = 8 << 20
)

// Snapshots is raft's store of snapshots in files. Old ones are removed by Reap alone.
type Snapshots struct {
	*raft.FileSnapshotStore
	dir      string
	removals *remover
}

func newSnapshots(parent string, log hclog.Logger) (*Snapshots, error) {
	s := &Snapshots{dir: filepath.Join(parent, snapshotsDir), removals: &remover{log: log}}
	// Raft's store would remove old ones at once, and before the new one is known to be good.
	store, err := raft.NewFileSnapshotStoreWithLogger(parent, 4*snapshotsKept, log)
	if err != nil {
		return nil, err
	}
	s.FileSnapshotStore = store
	return s, removeUnfinished(s.dir)
}

// removeUnfinished removes what a crash left of snapshots.
func removeUnfinished(dir string) error {
	names, err := filepath.Glob(filepath.Join(dir, "*"+unfinished))
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(name))
	}
	return err
}

// Create implements raft.SnapshotStore.
func (s *Snapshots) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, configIndex uint64,
	trans raft.Transport,
) (raft.SnapshotSink, error) {
	made, err := s.FileSnapshotStore.Create(v, index, term, c, configIndex, trans)
	if err != nil {
		return nil, err
	}
	return &sink{SnapshotSink: made, dir: filepath.Join(s.dir, made.ID()+unfinished)}, nil
}

// Open reads a snapshot, and does not check it: raft's own store reads the whole file for that
// first.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	all, err := s.List()
	if err != nil {
		return nil, nil, err
	}
	for _, m := range all {
		if m.ID != id {
			continue
		}
		f, err := s.removals.open(filepath.Join(s.dir, id, stateFile))
		if err != nil {
			return nil, nil, fmt.Errorf("open a snapshot: %w", err)
		}
		return m, f, nil
	}
	return nil, nil, fmt.Errorf("open snapshot %s: %w", id, fs.ErrNotExist)
}

// Remove removes a snapshot, beside everything else. A start does not see what is left of it.
func (s *Snapshots) Remove(id string) error {
	old := filepath.Join(s.dir, id)
	if err := os.Rename(old, old+unfinished); err != nil {
		return fmt.Errorf("remove a snapshot: %w", err)
	}
	s.removals.remove(old+unfinished, func() error { return os.RemoveAll(old + unfinished) })
	return nil
}

// sink is one snapshot under way.
type sink struct {
	raft.SnapshotSink
	dir   string
	dirty int // bytes that were written since the last flush
}

func (s *sink) Write(b []byte) (int, error) {
	n, err := s.SnapshotSink.Write(b)
	if s.dirty += n; err != nil || s.dirty < flushEvery {
		return n, err
	}
	s.dirty = 0
	// Raft has the file open, and does not tell it.
	f, err := os.OpenFile(filepath.Join(s.dir, stateFile), os.O_RDWR, 0)
	if err != nil {
		return n, fmt.Errorf("flush a snapshot: %w", err)
	}
	return n, errors.Join(f.Sync(), f.Close())
}

// Close makes the snapshot valid. Raft flushes its files, and that it has its name, but not its
// directory.
func (s *sink) Close() error {
	if err := syncDir(s.dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, s.Cancel())
	}
	return s.SnapshotSink.Close()
}

// Cancel leaves nothing behind. Raft's own flushes first, and leaves the snapshot where it is if
// that fails: on a full disk, that is.
func (s *sink) Cancel() error {
	if err := s.SnapshotSink.Cancel(); err != nil {
		return os.RemoveAll(s.dir)
	}
	return nil
}

// snapshotFile is a snapshot as it lies on the disk.
type snapshotFile struct {
	path string // of its directory
	meta raft.SnapshotMeta
	err  error // why it can't be used
}

// listSnapshots reads which snapshots there are, newest first, and changes nothing.
func listSnapshots(dir string) (all []snapshotFile, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("look for snapshots: %w", err)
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
			// Its name tells what it would have had.
			_, _ = fmt.Sscanf(e.Name(), "%d-%d-", &s.meta.Term, &s.meta.Index)
		}
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b snapshotFile) int { return -compareSnapshots(&a.meta, &b.meta) })
	return all, nil
}

// compareSnapshots orders them as raft does.
func compareSnapshots(a, b *raft.SnapshotMeta) int {
	return cmp.Or(
		cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index), cmp.Compare(a.ID, b.ID),
	)
}

// check reads it to its end.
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
