package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

const (
	// aliveFile holds the instance's VoterList as JSON. Its modification time is when the instance
	// last ran. It is not synced, and a missing or corrupt file is not an error: the list only
	// improves a message, and without the time a recovery asks for a confirmation.
	aliveFile = "alive"
	// aliveInterval is how often a running instance updates that time.
	aliveInterval = 5 * time.Second
)

// LastAlive returns when the instance last ran. It returns the zero time if that is unknown, as in
// a directory that a release up to 0.6.0 last used.
func (d *Dir) LastAlive() time.Time {
	info, err := os.Stat(filepath.Join(d.path, aliveFile))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// savedVoters returns the list that saveVoters has stored, or the zero value.
func (d *Dir) savedVoters() (list VoterList) {
	b, err := os.ReadFile(filepath.Join(d.path, aliveFile))
	if err != nil || json.Unmarshal(b, &list) != nil {
		return VoterList{}
	}
	return list
}

// saveVoters replaces the content of aliveFile.
func (d *Dir) saveVoters(list VoterList) error {
	if !datadir.IsInstance(d.path) { // a directory with only aliveFile would be rejected
		return fmt.Errorf("%s has no %s", d.path, instanceFile)
	}
	b, err := json.Marshal(&list)
	if err != nil {
		return err
	}
	path := filepath.Join(d.path, aliveFile)
	if err := os.WriteFile(path+".next", b, 0o600); err != nil {
		return err
	}
	return atomicfile.RenameWithoutSync(path+".next", path)
}

// touchAlive records that the instance is running now. It needs no free space.
func (d *Dir) touchAlive() error {
	now := time.Now()
	return os.Chtimes(filepath.Join(d.path, aliveFile), now, now)
}

// recordAlive keeps aliveFile current, and updates it a final time when ctx is done.
func (e *exchange) recordAlive(ctx context.Context) {
	tick := align.NewTicker(aliveInterval)
	defer tick.Stop()
	dir := e.instance.dir
	saved := dir.savedVoters()
	for {
		stopping, list := ctx.Err() != nil, e.knownVoters()
		err := dir.files.CheckAll() // a copy of the directory must not look up to date
		if err == nil {
			err = dir.touchAlive()
			if stopping || errors.Is(err, fs.ErrNotExist) || !slices.Equal(list.Voters, saved.Voters) {
				if err = dir.saveVoters(list); err == nil {
					saved, err = list, dir.touchAlive()
				}
			}
		}
		if err != nil {
			e.instance.log.Debug("failed to record that this instance is running", "err", err)
		}
		if stopping {
			return
		}
		select {
		case <-ctx.Done():
		case <-e.votersChanged:
		case <-tick.C:
		}
	}
}
