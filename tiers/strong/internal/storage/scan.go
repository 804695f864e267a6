package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
)

// dirScan holds the result of scanning a data directory at startup.
type dirScan struct {
	stable stableState
	log    logScan
	// snapshot is the intact snapshot from which the log continues, or nil if there is none.
	snapshot *snapshotFile
}

// scanDir verifies a data directory at startup without modifying it. It returns ErrCorrupt if
// anything is corrupt or missing, because a voter that has lost acknowledged entries could cause
// the cluster to lose committed writes.
//
// stable.db is created last. If it exists, all other files must exist too. If it does not, then
// either the first startup never completed and nothing was stored, or the file was lost.
func scanDir(o Options) (x dirScan, err error) {
	stable, dir := filepath.Join(o.Dir, stableFile), filepath.Join(o.Dir, logDir)
	began, err := exists(stable)
	if err != nil {
		return x, err
	}
	if began {
		if x.stable, err = readStable(stable); err != nil {
			return x, err
		}
	}
	state, err := readMeta(dir, began)
	if err != nil {
		return x, err
	}
	if x.log, err = scanLog(dir, state, true); err != nil {
		return x, err
	}
	snapshots, err := listSnapshots(filepath.Join(o.Dir, snapshotsDir))
	if err != nil {
		return x, err
	}
	if !began && (o.Established || x.log.last > 0 || len(snapshots) > 0) {
		return x, fmt.Errorf("%w: %s is missing although this member has stored data; the file holds its Raft vote and restart counter", ErrCorrupt, stable)
	}
	end, err := x.checkSnapshots(o, snapshots)
	if err != nil {
		return x, err
	}
	if end < x.stable.reach {
		return x, fmt.Errorf("%w: the log in %s ends at entry %d, but previously reached %d",
			ErrCorrupt, dir, end, x.stable.reach)
	}
	return x, nil
}

// checkSnapshots verifies that the log is complete, either from its first entry or from an intact
// snapshot. It returns the highest index in the log or the snapshots.
func (x *dirScan) checkSnapshots(o Options, snapshots []snapshotFile) (end uint64, err error) {
	end = x.log.last
	var errs []error
	for _, s := range snapshots {
		end = max(end, s.meta.Index)
		if s.err == nil && o.Check != nil {
			s.err = s.check(o.Check)
		}
		switch {
		case s.err != nil:
			errs = append(errs, s.err)
		case Leads(x.log.first, x.log.last, s.meta.Index, end):
			x.snapshot = &s
			return end, nil
		}
	}
	switch {
	case len(errs) > 0:
		return end, fmt.Errorf("%w: no snapshot can be used: %w", ErrCorrupt, errors.Join(errs...))
	case x.log.first > 1:
		return end, fmt.Errorf("%w: the log in %s begins at entry %d, but the snapshot of the earlier entries is missing from %s", ErrCorrupt,
			filepath.Join(o.Dir, logDir), x.log.first, filepath.Join(o.Dir, snapshotsDir))
	}
	return end, nil
}

// Leads reports whether a log that holds the indexes [first, last] can bring a state machine from
// one index up to another, because it contains all of (from, to]. For an empty log, both bounds are
// 0.
func Leads(first, last, from, to uint64) bool {
	return from >= to || first > 0 && first <= from+1 && last >= to
}

// readMeta reads raft-wal's list of the log segments in dir, which is empty if no log exists yet. A
// missing list is an error if the member has started before.
func readMeta(dir string, began bool) (state types.PersistentState, err error) {
	segments, err := fs.Glob(os.DirFS(dir), "*.wal")
	if err != nil {
		return state, err
	}
	path := filepath.Join(dir, metaFile)
	switch there, err := exists(path); {
	case err != nil:
		return state, err
	case !there && (began || len(segments) > 0):
		return state, fmt.Errorf("%w: %s, which lists the log's segments, is missing",
			ErrCorrupt, path)
	case !there:
		return state, nil
	}
	err = catchCorruption(func() (err error) {
		meta := new(metadb.BoltMetaDB)
		state, err = meta.Load(dir)
		return errors.Join(err, meta.Close())
	})
	if err != nil {
		return state, fmt.Errorf("open %s: %w", path, err)
	}
	// raft-wal deletes segments that are not in its list. That is correct for compacted segments,
	// whose IDs are lower than the last one's, but a higher ID means that the list is out of date.
	var last uint64
	if n := len(state.Segments); n > 0 {
		last = state.Segments[n-1].ID
	}
	for _, s := range segments {
		info, ok := segmentOf(s)
		if !ok || info.ID > last || len(state.Segments) == 0 {
			return state, fmt.Errorf("%w: %s does not list the newer segment %s: it is an outdated copy or belongs to another log",
				ErrCorrupt, path, filepath.Join(dir, s))
		}
	}
	return state, nil
}

func exists(path string) (bool, error) {
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
