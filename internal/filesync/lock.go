package filesync

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/retry"
)

const lockPollInterval = 50 * time.Millisecond

var errLocked = errors.New("another process is syncing this file")

// hasUnfinishedUpdate reports whether a sidecar records an update that is in progress in another
// process, or that was interrupted.
func (s *Syncer) hasUnfinishedUpdate() bool {
	return slices.ContainsFunc(s.files, func(f *managedFile) bool {
		return hasBackup(f.File) || fileExists(sidecarPath(f.File, reloadSidecar))
	})
}

// lock keeps other processes from updating the files until unlock is called. Otherwise they would
// mistake this process's sidecars for those of a crash, and roll its update back. A pass locks only
// once it has work to do, so that an idle Syncer writes nothing.
func (s *Syncer) lock(ctx context.Context) error {
	if s.locked {
		return nil
	}
	// The other process's update can run a check, a reload and another reload after a rollback.
	ctx, cancel := context.WithTimeout(ctx, 3*max(s.cfg.HookTimeout, defaultHookTimeout))
	defer cancel()
	byName := func(a, b *managedFile) int { return strings.Compare(a.File, b.File) }
	for _, f := range slices.SortedFunc(slices.Values(s.files), byName) { // prevents deadlocks
		path := sidecarPath(f.File, lockSidecar)
		err := f.ensureDir()
		if err == nil {
			f.lock, err = tryLock(path)
		}
		for errors.Is(err, errLocked) && retry.Sleep(ctx, lockPollInterval) == nil {
			f.lock, err = tryLock(path)
		}
		// After other errors, such as a read-only directory, the file's update fails too. The other
		// files can still be updated if this one needs no change.
		if errors.Is(err, errLocked) {
			s.unlock()
			return updateError(f.File, fmt.Errorf("%w, and holds %s: sync each file from only one process", err, path))
		}
	}
	s.locked = true
	return nil
}

// unlock releases the locks, if they are held.
func (s *Syncer) unlock() {
	s.locked = false
	for _, f := range s.files {
		if f.lock != nil {
			releaseLock(f.lock)
			f.lock = nil
		}
	}
}

// releaseLock releases a lock that tryLock has returned.
func releaseLock(lock *os.File) {
	_ = os.Remove(lock.Name()) // a leftover lock file is harmless
	lock.Close()
}
