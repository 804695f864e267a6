// Package storage stores a member's durable Raft state in a directory. It contains all of Strata's
// knowledge of raft-wal, bbolt and Raft's snapshot files. The directory holds:
//
//	log/            log entries in raft-wal segments, which log/wal-meta.db lists
//	log/flushed     how much of the last segment is known to be durable (see syncMark)
//	snapshots/ID/   state.bin and meta.json of each snapshot
//	stable.db       Raft's term and vote, and the member's incarnation
//
// Open verifies the whole directory before it modifies anything (see scanDir). It needs no free
// space, unless the directory is new or the file system copies on write.
//
// A write to the log or the stable store succeeds only if that store is still in the directory
// after the sync, and otherwise returns deletion.ErrDeleted. Only Open creates the directories,
// except that a new snapshot recreates snapshots/.
package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"

	_ "github.com/strata-coord/strata/internal/logguard" // raft-wal takes over the standard logger
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/deletion"
	"github.com/strata-coord/strata/internal/sys/freespace"
)

// ErrCorrupt indicates that stored data was changed or lost since the member last stopped.
var ErrCorrupt = errors.New("data is corrupt")

// These are the names of the files and subdirectories in a data directory.
const (
	logDir       = "log"
	snapshotsDir = "snapshots"
	stableFile   = "stable.db"
	metaFile     = metadb.FileName
)

// segmentSize and minSegmentSize bound the size of a log segment; see segmentSizeFor.
const (
	segmentSize    = 16 << 20
	minSegmentSize = 1 << 20
)

// segmentSizeFor returns the size of log segments on a disk of the given size, which is 0 if it is
// unknown. The log allocates and frees whole segments, so on a small disk, large ones would take
// the space that the next snapshot needs.
func segmentSizeFor(total uint64) int {
	if total == 0 {
		return segmentSize
	}
	return int(min(segmentSize, max(minSegmentSize, total/32/minSegmentSize*minSegmentSize)))
}

// Options configures Open.
type Options struct {
	Dir    string
	Logger hclog.Logger
	// Established indicates that the member has stored state before, so that an empty directory is
	// an error.
	Established bool
	// Check verifies a snapshot by reading it to the end. If it is nil, snapshots are not verified.
	Check func(io.Reader) error
	// SegmentSize is the size in bytes of new log segments. The default is 16 MiB, or a 32nd of a
	// small disk.
	SegmentSize int
	// Files receives the files of the stores. If it is nil, deletions are not detected.
	Files *deletion.Watch
	// Disk performs the syncs, except those of bbolt and of the log's segments. If it is volatile,
	// those are skipped too, as far as the libraries allow.
	Disk atomicfile.FS

	// segmentFS, if set, replaces raft-wal's file system, so that tests can observe its syncs.
	segmentFS types.VFS
}

// Stores holds Raft's log, stable and snapshot stores on disk.
type Stores struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots *Snapshots
	// Reopen reopens the log after a failed write. The result replaces Log.
	Reopen      func() (raft.LogStore, error)
	closers     []io.Closer
	logRemovals *remover
}

// Open opens the stores in o.Dir, or creates them if the directory has never held any. It returns
// ErrCorrupt, an error from o.Check or a file system error. If it returns ErrCorrupt, it has not
// modified any file.
func Open(o Options) (_ *Stores, err error) {
	found, err := scanDir(o)
	if err != nil {
		return nil, err
	}
	s := &Stores{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	for _, name := range []string{"", logDir, snapshotsDir} {
		if err := os.MkdirAll(filepath.Join(o.Dir, name), 0o700); err != nil {
			return nil, fmt.Errorf("create the data directory: %w", err)
		}
	}
	log := newWALFile(filepath.Join(o.Dir, logDir), o.Logger.Named("wal"))
	_, total, _ := freespace.Of(o.Dir) // total is 0 after an error
	log.size, log.watch = cmp.Or(o.SegmentSize, segmentSizeFor(total)), o.Files
	log.files, log.disk = cmp.Or(o.segmentFS, newSegmentFS(o.Disk)), o.Disk
	// Closing the log leaves its metadata database open and locked, so close that separately after
	// the log.
	s.closers = append(s.closers, log.meta)
	if s.Log, err = log.open(found.log); err != nil {
		return nil, fmt.Errorf("open the log in %s: %w", log.dir, err)
	}
	s.closers = append(s.closers, log)
	s.Reopen = log.reopen
	s.logRemovals = log.removals

	if s.Snapshots, err = newSnapshots(o, found.snapshot); err != nil {
		return nil, fmt.Errorf("open the snapshots in %s: %w", o.Dir, err)
	}
	s.closers = append(s.closers, s.Snapshots)

	// Create the stable store last, so that its presence proves that the other stores were created.
	path := filepath.Join(o.Dir, stableFile)
	stable, err := openStable(o.Disk, path)
	if err != nil {
		return nil, err
	}
	o.Files.Pin(path)
	s.Stable = BoltStable{BoltStore: stable, path: path, watch: o.Files}
	s.closers = append(s.closers, stable)
	// A killed process may have renamed a snapshot without syncing its directory. Raft relies on
	// every snapshot that it finds, and deletes the log entries that it covers.
	err = o.Disk.SyncDir(s.Snapshots.dir)
	if found.snapshot == nil && errors.Is(err, fs.ErrNotExist) {
		err = nil // a cleanup job has deleted the empty directory
	}
	return s, errors.Join(err, o.Disk.SyncDir(o.Dir), o.Disk.SyncDir(filepath.Dir(o.Dir)))
}

// AwaitRemovals waits until the deleted log segments and snapshots have left the disk.
func (s *Stores) AwaitRemovals() {
	s.logRemovals.wait()
	s.Snapshots.removals.wait()
}

// Close closes the stores in the reverse order of opening.
func (s *Stores) Close() error {
	var errs []error
	for _, c := range slices.Backward(s.closers) {
		if err := c.Close(); err != nil && !errors.Is(err, fs.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
