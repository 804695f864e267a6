package storage

import (
	"io"
	"io/fs"
	"path/filepath"
	"sync"
)

// snapshotUse counts the readers of a snapshot; see Snapshots.awaitReaders.
//
// A removed snapshot is no longer listed, and its last reader deletes it. If the process exits
// first, the next one finds a complete snapshot, as after a crash just before Remove.
type snapshotUse struct {
	readers int
	removed bool
}

// isRemoved reports whether the snapshot at path is kept only for its readers. The caller must hold
// s.mu.
func (s *Snapshots) isRemoved(path string) bool {
	use := s.inUse[path]
	return use != nil && use.removed
}

// openState opens the state file of the snapshot at path. The file stays readable after Remove.
func (s *Snapshots) openState(path string) (io.ReadCloser, error) {
	state := filepath.Join(path, stateFile)
	if !s.awaitReaders {
		return s.removals.open(state)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isRemoved(path) {
		return nil, &fs.PathError{Op: "open", Path: state, Err: fs.ErrNotExist}
	}
	f, err := s.removals.open(state)
	if err != nil {
		return nil, err
	}
	if s.inUse[path] == nil {
		s.inUse[path] = new(snapshotUse)
	}
	s.inUse[path].readers++
	return countedReader{f, sync.OnceFunc(func() { s.readerClosed(path) })}, nil
}

// readerClosed completes the removal of the snapshot at path, if that has waited for this reader.
func (s *Snapshots) readerClosed(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use := s.inUse[path]
	if use == nil { // the store is closed
		return
	}
	use.readers--
	if use.readers > 0 {
		return
	}
	delete(s.inUse, path)
	if !use.removed {
		return
	}
	if err := s.discard(path); err != nil {
		s.log.Warn("failed to remove an old snapshot; will retry after the next one", "err", err)
	}
}

// countedReader is a reader of a snapshot that reports when it is closed.
type countedReader struct {
	io.ReadCloser
	closed func()
}

func (r countedReader) Close() error {
	defer r.closed()
	return r.ReadCloser.Close()
}
