package storage

import (
	"errors"
	"os"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
)

// walFile is the log in a directory, which can be opened again in place: after a failed write
// raft-wal takes no other.
type walFile struct {
	dir   string
	meta  *metadb.BoltMetaDB // stays open
	log   hclog.Logger
	size  int                  // of a segment, bytes
	files types.VFS            // raft-wal's; tests look on, as at flush
	flush func(*os.File) error // (*os.File).Sync

	mu       sync.Mutex
	current  *segments   // guarded by mu
	marks    *markWriter // guarded by mu; nil before open
	removals *remover    // waited for by open, reopen and Close
}

func newWALFile(dir string, log hclog.Logger) *walFile {
	return &walFile{
		dir: dir, meta: new(metadb.BoltMetaDB), log: log, size: segmentSize,
		files: fs.New(), flush: (*os.File).Sync, removals: &remover{log: log},
	}
}

// open opens the log, as it was found.
func (w *walFile) open(found logScan) (_ raft.LogStore, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := catchCorruption(func() error { _, err := w.meta.Load(w.dir); return err }); err != nil {
		return nil, err
	}
	if w.marks, err = openMarker(w.dir); err != nil {
		w.log.Warn("a damaged last write will look like one that was cut short", "err", err)
	}
	log, err := w.openWAL(found)
	if err != nil {
		return nil, errors.Join(err, w.marks.Close())
	}
	return log, nil
}

// reopen opens the log, and closes the one before.
func (w *walFile) reopen() (raft.LogStore, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	old := w.current
	old.awaitRotation() // that must not go on beside the new log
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
		w.log.Warn("could not close the log that failed", "err", err)
	}
	return log, nil
}

// use opens the log with raft-wal. Callers hold mu.
func (w *walFile) openWAL(found logScan) (raft.LogStore, error) {
	if err := found.repair(w); err != nil {
		return nil, err
	}
	files := newFiler(w.dir, dataFS{w.files, w.removals, w.marks})
	next, err := wal.Open(w.dir, wal.WithLogger(w.log), wal.WithSegmentSize(w.size),
		wal.WithMetaStore(w.meta), wal.WithSegmentFiler(files))
	// Of segments that raft-wal does not know: it may give their names to new ones.
	w.removals.wait()
	if err != nil {
		return nil, err
	}
	w.current = &segments{next}
	return w.current, nil
}

// segments is raft-wal's log. Its writes and DeleteRange are for one goroutine at a time.
type segments struct{ *wal.WAL }

// rotated returns when no next segment is being made any more. Raft-wal does that in the
// background, behind the write that has filled the last one; it refuses a write out of order after
// that has ended.
func (s *segments) awaitRotation() {
	if last, err := s.LastIndex(); err == nil && last > 0 {
		_ = s.StoreLog(&raft.Log{Index: last + 2})
	}
}

// DeleteRange cuts the log at its beginning or its end. Raft-wal does not wait for the next segment
// there, and would then note the end of the full one at the one that follows the cut: no start
// reads that log again.
func (s *segments) DeleteRange(from, to uint64) error {
	s.awaitRotation()
	return s.WAL.DeleteRange(from, to)
}

// Close closes the log that is open now.
func (w *walFile) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.removals.wait()
	return errors.Join(w.current.Close(), w.marks.Close())
}
