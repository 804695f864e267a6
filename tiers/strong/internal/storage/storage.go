// Package storage keeps in a directory what raft must not lose. All that Strata knows of raft-wal,
// bbolt and the files of raft's snapshots is here:
//
//	log/            entries, in segments of raft-wal; log/wal-meta.db says which belong to it
//	log/flushed     how far the last segment is known to be on the disk (see mark)
//	snapshots/ID/   state.bin and meta.json of each snapshot
//	stable.db       raft's term and vote, and the count of starts
//
// A start looks at everything first (see look), and changes nothing until it is sure to go
// through.
package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"

	_ "github.com/strata-coord/strata/internal/logguard" // raft-wal takes over the standard logger
)

// ErrCorrupt: the files do not hold what they held at the last stop.
var ErrCorrupt = errors.New("data is corrupt")

// The files in a directory.
const (
	logDir       = "log"
	snapshotsDir = "snapshots"
	stableFile   = "stable.db"
	metaFile     = metadb.FileName
)

const segmentSize = 16 << 20

// Options say what to open.
type Options struct {
	Dir    string
	Logger hclog.Logger
	// Established says that the directory has had state: an empty one is refused.
	Established bool
	// Check reads a snapshot to its end, and tells what is wrong with it.
	Check func(io.Reader) error
}

// Stores are raft's three stores on the disk.
type Stores struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots *Snapshots
	// Reopen opens the log again after a write to it has failed. The new one replaces Log.
	Reopen  func() (raft.LogStore, error)
	closers []io.Closer
}

// Open opens the stores, or makes them in a directory that never had any. Where it refuses with
// ErrCorrupt, it has changed nothing. Errors: ErrCorrupt, Check's, and those of the file system.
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
			return nil, fmt.Errorf("make a directory for the state: %w", err)
		}
	}
	log := newWALFile(filepath.Join(o.Dir, logDir), o.Logger.Named("wal"))
	// The log's Close leaves its metadata open, and locked; so it is ours to close, after the log.
	s.closers = append(s.closers, log.meta)
	if s.Log, err = log.open(found.log); err != nil {
		return nil, fmt.Errorf("open the log in %s: %w", log.dir, err)
	}
	s.closers = append(s.closers, log)
	s.Reopen = log.reopen

	if s.Snapshots, err = newSnapshots(o.Dir, o.Logger.Named("snapshots")); err != nil {
		return nil, fmt.Errorf("open the snapshots in %s: %w", o.Dir, err)
	}
	s.closers = append(s.closers, s.Snapshots.removals)

	// It comes last: where it is, the others have been.
	stable, err := openStable(filepath.Join(o.Dir, stableFile))
	if err != nil {
		return nil, err
	}
	s.Stable = stable
	s.closers = append(s.closers, stable)
	return s, errors.Join(syncDir(o.Dir), syncDir(filepath.Dir(o.Dir)))
}

// Close closes the stores, in the opposite order.
func (s *Stores) Close() error {
	var errs []error
	for i := len(s.closers) - 1; i >= 0; i-- {
		if err := s.closers[i].Close(); err != nil && !errors.Is(err, fs.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// syncDir makes durable which files a directory has.
func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("flush a directory: %w", err)
	}
	return errors.Join(f.Sync(), f.Close())
}
