package storage

import (
	"path/filepath"

	"github.com/hashicorp/raft"
)

// LatestConfiguration returns the last Raft configuration in the newest snapshot and the readable
// log entries after it. The result is empty if dir has neither.
//
// It opens no database, takes no lock and modifies nothing, so a member may be running in dir. The
// result can then lack a concurrent change.
func LatestConfiguration(dir string) (latest raft.Configuration, err error) {
	snapshots, err := listSnapshots(filepath.Join(dir, snapshotsDir))
	if err != nil {
		return latest, err
	}
	next := uint64(1)
	for _, s := range snapshots {
		if s.err == nil {
			latest, next = s.meta.Configuration, s.meta.Index+1
			break
		}
	}

	state, err := guessMeta(filepath.Join(dir, logDir))
	if err != nil {
		return latest, err
	}
	var log Remains
	for i, info := range state.Segments {
		if err := log.addSegment(dir, info, i == len(state.Segments)-1); err != nil {
			return latest, err
		}
	}
	for entry, err := range log.Entries(next) {
		if err != nil {
			return latest, err
		}
		if entry.Type == raft.LogConfiguration {
			latest = raft.DecodeConfiguration(entry.Data)
		}
	}
	return latest, nil
}
