package steady

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
)

// DiskUse is the size of a data directory in bytes, divided by the rule that limits each part.
type DiskUse struct {
	Log       int64 // the Raft log
	Snapshots int64 // Raft snapshots
	Journal   int64 // the journal of the eventual tree
	Chunks    int64 // an agent's cache of large values
	Other     int64
}

// MeasureDisk returns the disk use of a member or an agent, which may be running.
func MeasureDisk(dir string) (DiskUse, error) {
	var use DiskUse
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil && !entry.IsDir() {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) && path != dir {
			return nil // deleted during the walk
		}
		if info != nil {
			*use.part(filepath.ToSlash(strings.TrimPrefix(path, dir))) += info.Size()
		}
		return err
	})
	return use, err
}

func (u *DiskUse) part(path string) *int64 {
	switch {
	case strings.Contains(path, "/strong/log/"):
		return &u.Log
	case strings.Contains(path, "/snapshots/"):
		return &u.Snapshots
	case strings.Contains(path, "/records.journal"):
		return &u.Journal
	case strings.Contains(path, "/pieces/"):
		return &u.Chunks
	}
	return &u.Other
}
