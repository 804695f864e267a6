package storage

import (
	"errors"
	"path/filepath"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/deletion"
)

// walFile manages the raft-wal log in a directory. It can reopen the log in place, which is
// necessary because raft-wal rejects all writes after a failed one.
type walFile struct {
	dir   string
	meta  *metadb.BoltMetaDB // stays open across reopen
	log   hclog.Logger
	size  int       // segment size in bytes
	files types.VFS // raft-wal's file system; tests replace it
	disk  atomicfile.FS
	watch *deletion.Watch

	mu       sync.Mutex
	current  *segments   // guarded by mu
	marks    *markWriter // nil before open; guarded by mu
	removals *remover    // open, reopen and Close wait for its deletions
}

func newWALFile(dir string, log hclog.Logger) *walFile {
	return &walFile{
		dir: dir, meta: new(metadb.BoltMetaDB), log: log, size: segmentSize,
		files: newSegmentFS(atomicfile.FS{}), removals: &remover{log: log},
	}
}

// open opens the log that scanLog has verified.
func (w *walFile) open(found logScan) (_ raft.LogStore, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := prepareMeta(w.disk, w.dir); err != nil {
		return nil, err
	}
	if err := catchCorruption(func() error {
		_, err := w.meta.Load(w.dir)
		return err
	}); err != nil {
		return nil, err
	}
	w.watch.Pin(filepath.Join(w.dir, metaFile))
	if w.marks, err = openMarker(w.dir); err != nil {
		w.log.Warn("cannot record how much of the Raft log is synced, so corruption of the last log write will not be detected at the next startup", "err", err)
	}
	log, err := w.openWAL(found)
	if err != nil {
		return nil, errors.Join(err, w.marks.Close())
	}
	return log, nil
}

// reopen opens a new instance of the log and then closes the previous one.
func (w *walFile) reopen() (raft.LogStore, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.watch.CheckAll(); err != nil { // never continue with the files of another directory
		return nil, err
	}
	old := w.current
	old.awaitRotation() // the old instance must not rotate while the new one opens
	w.removals.wait()
	state, err := w.meta.Load(w.dir)
	if err != nil {
		return nil, err
	}
	found, err := scanLog(w.dir, state, false)
	if err != nil {
		return nil, err
	}
	log, err := w.openWAL(found)
	if err != nil {
		return nil, err
	}
	if err := old.Close(); err != nil {
		w.log.Warn("failed to close the old Raft log handle after reopening the log", "err", err)
	}
	return log, nil
}

// openWAL repairs the log's tail and opens it with raft-wal. The caller must hold w.mu.
func (w *walFile) openWAL(found logScan) (raft.LogStore, error) {
	if err := found.repair(w); err != nil {
		return nil, err
	}
	files := newFiler(w.dir, dataFS{w.files, w.removals, w.marks, w.watch})
	next, err := wal.Open(w.dir, wal.WithLogger(w.log), wal.WithSegmentSize(w.size),
		wal.WithMetaStore(w.meta), wal.WithSegmentFiler(files))
	// Wait until orphaned segments are deleted, because raft-wal may reuse their names.
	w.removals.wait()
	if err != nil {
		return nil, err
	}
	w.current = &segments{WAL: next}
	return w.current, nil
}

// segments wraps a raft-wal log. Writes and DeleteRange must not be called concurrently.
type segments struct {
	*wal.WAL

	// closing is read-locked during reads, because raft-wal panics if it is closed during one. Raft
	// reads the log for its metrics on a goroutine that its shutdown does not wait for.
	closing sync.RWMutex
	closed  bool // guarded by closing
}

func (s *segments) FirstIndex() (uint64, error) { return s.readIndex(s.WAL.FirstIndex) }
func (s *segments) LastIndex() (uint64, error)  { return s.readIndex(s.WAL.LastIndex) }

func (s *segments) readIndex(read func() (uint64, error)) (uint64, error) {
	s.closing.RLock()
	defer s.closing.RUnlock()
	if s.closed {
		return 0, wal.ErrClosed
	}
	return read()
}

func (s *segments) GetLog(index uint64, to *raft.Log) error {
	s.closing.RLock()
	defer s.closing.RUnlock()
	if s.closed {
		return wal.ErrClosed
	}
	return s.WAL.GetLog(index, to)
}

// Close waits for the reads in progress, and then closes the log.
func (s *segments) Close() error {
	s.closing.Lock()
	s.closed = true
	s.closing.Unlock()
	return s.WAL.Close()
}

// awaitRotation waits until raft-wal has finished creating the next segment, which it does in the
// background after a write fills the current one. raft-wal has no API for this, but it waits for
// the rotation before it rejects an out-of-order write.
func (s *segments) awaitRotation() {
	if last, err := s.LastIndex(); err == nil && last > 0 {
		_ = s.StoreLog(&raft.Log{Index: last + 2})
	}
}

// DeleteRange truncates the head or the tail of the log after waiting for any segment rotation.
// raft-wal does not wait by itself. A concurrent rotation would then record the end of the full
// segment in the wrong segment's metadata, and the log could never be opened again.
func (s *segments) DeleteRange(from, to uint64) error {
	s.awaitRotation()
	return s.WAL.DeleteRange(from, to)
}

// Close closes the current instance of the log and waits for pending deletions.
func (w *walFile) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.removals.wait()
	return errors.Join(w.current.Close(), w.marks.Close())
}
