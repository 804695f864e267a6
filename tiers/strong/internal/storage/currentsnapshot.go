package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/strata-coord/strata/internal/sys/deletion"
)

// currentSnapshot is the snapshot from which a restart would begin. The log need not reach back to
// an older one, so its files are watched. They never change, so a copy from a backup can replace
// them. Other snapshots are not watched.
type currentSnapshot struct {
	snapshotFile
	files []*deletion.Held
}

// setCurrent watches the files of x instead of those of the current snapshot. If x is nil, there is
// no current snapshot. The caller must hold s.mu.
func (s *Snapshots) setCurrent(x *snapshotFile) {
	previous := s.current
	s.current = nil
	if x != nil {
		s.current = &currentSnapshot{*x, []*deletion.Held{
			s.watch.Hold(filepath.Join(x.path, stateFile), deletion.EqualSize),
			s.watch.Hold(filepath.Join(x.path, snapshotMeta), deletion.EqualContent),
		}}
	}
	if previous != nil {
		for _, f := range previous.files {
			f.Forget()
		}
	}
}

// stored makes a snapshot that has just been stored the current one, unless that one is newer.
func (s *Snapshots) stored(x *snapshotFile) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil || compareSnapshots(&x.meta, &s.current.meta) > 0 {
		s.setCurrent(x)
	}
}

// release prepares the removal of the snapshot at path. If that is the current one, the newest
// other snapshot takes its place. The caller must hold s.mu.
func (s *Snapshots) release(path string) error {
	if s.current == nil || s.current.path != path {
		return nil
	}
	all, err := s.list()
	if err != nil {
		return err
	}
	var next *snapshotFile
	i := slices.IndexFunc(all, func(x snapshotFile) bool { return x.path != path && x.err == nil })
	if i >= 0 {
		next = &all[i]
	}
	s.setCurrent(next)
	return nil
}

// list is like listSnapshots, but omits removed snapshots. It fails if the current snapshot is not
// found, because Raft would otherwise act as if it had never existed. The caller must hold s.mu.
func (s *Snapshots) list() ([]snapshotFile, error) {
	all, err := listSnapshots(s.dir)
	all = slices.DeleteFunc(all, func(x snapshotFile) bool { return s.isRemoved(x.path) })
	if err != nil || s.current == nil || slices.ContainsFunc(all, func(x snapshotFile) bool {
		return x.path == s.current.path && !errors.Is(x.err, fs.ErrNotExist)
	}) {
		return all, err
	}
	return nil, fmt.Errorf("list snapshots: %w: %s no longer exists", deletion.ErrDeleted, s.current.path)
}
