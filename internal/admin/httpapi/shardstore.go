package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/tiers"
)

const (
	shardGroupsFile = "shard-groups.json"
	// The pause between two background scans is minScanPause, or scanShare times the duration of a
	// scan if that is longer.
	minScanPause, scanShare = 2 * time.Second, 100
)

// storedGroups is the content of shardGroupsFile.
type storedGroups struct {
	Groups []string `json:"groups"` // in the order of shardRegistry
}

// Remember scans for running groups until ctx is done, so that a member knows them even if no
// client lists them. It keeps their paths in dir across restarts, unless dir is empty.
func (s *Shards) Remember(ctx context.Context, dir string, log *slog.Logger) {
	store := openGroupStore(dir, log)
	changed := s.registry.restore(store.saved)
	for ctx.Err() == nil {
		_, _, _ = s.memberGroups(ctx) // the list stays unchanged while the member cannot scan
		known, cost := s.registry.state()
		store.save(known)
		_ = changed.WaitFor(ctx, max(minScanPause, scanShare*cost))
	}
	known, _ := s.registry.state()
	store.save(known)
}

// restore adds the paths of a previous run, and returns a signal for changes of the list.
func (g *shardRegistry) restore(paths []string) notify.Signal {
	g.mu.Lock()
	defer g.mu.Unlock()
	known := slices.Clone(g.known)
	for _, path := range paths {
		if len(known) < maxKnownGroups && path != "/" && tiers.ValidPath(path) &&
			!slices.Contains(known, path) {
			known = append(known, path)
		}
	}
	g.known, g.changed, g.until = known, notify.NewSignal(), time.Time{}
	return g.changed
}

// state returns the remembered paths, which must not be modified, and the duration of a scan.
func (g *shardRegistry) state() (known []string, cost time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.known, g.cost
}

// groupStore reads and writes shardGroupsFile. It only logs failures, because a member works
// without the file.
type groupStore struct {
	file    string // empty if nothing is stored
	log     *slog.Logger
	saved   []string // the content of the file
	failing bool     // the last write failed
}

func openGroupStore(dir string, log *slog.Logger) *groupStore {
	if dir == "" {
		return &groupStore{}
	}
	// Create the directory only now, so that a later write does not recreate a deleted data
	// directory. That write also reports a failure.
	_ = os.MkdirAll(dir, 0o700)
	s := &groupStore{file: filepath.Join(dir, shardGroupsFile), log: log}

	var stored storedGroups
	data, err := os.ReadFile(s.file)
	if err == nil {
		err = json.Unmarshal(data, &stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("failed to read the list of shard groups; stopped groups are not reported until they run again",
			"file", s.file, "err", err)
	}
	s.saved = stored.Groups
	return s
}

// save writes paths, unless the file already has them.
func (s *groupStore) save(paths []string) {
	if s.file == "" || slices.Equal(paths, s.saved) {
		return
	}
	data, _ := json.Marshal(storedGroups{paths}) // strings always encode
	err := atomicfile.IgnoreDirSync(atomicfile.WriteFile(s.file, data, 0o600))
	if err == nil {
		s.saved = paths
	} else if !s.failing {
		s.log.Warn("failed to save the list of shard groups; until a retry succeeds, a restart can forget stopped groups",
			"file", s.file, "err", err)
	}
	s.failing = err != nil
}
