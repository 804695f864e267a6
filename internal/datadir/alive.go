package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// aliveFile records in its modification time when the member last ran. Its content is ignored,
// because releases up to 0.11.0 stored session IDs there.
const aliveFile = "alive"

// AliveInterval is how often a running member calls RecordAlive.
const AliveInterval = time.Second

// LastAlive returns when the previous run last called RecordAlive, or zero if that is unknown.
func (d *Dir) LastAlive() time.Time { return d.lastAlive }

// RecordAlive saves, for the next start, that the member is running now. It does not sync the file.
func (d *Dir) RecordAlive() error {
	path := filepath.Join(d.path, aliveFile)
	now := time.Now()
	err := os.Chtimes(path, now, now) // works on a full disk
	if errors.Is(err, fs.ErrNotExist) {
		err = os.WriteFile(path, nil, 0o600)
	}
	if err != nil {
		return fmt.Errorf("coord: save the member's liveness record: %w", err)
	}
	return nil
}

// readAlive loads the time that RecordAlive saved before the last restart.
func (d *Dir) readAlive() error {
	path := filepath.Join(d.path, aliveFile)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("coord: read %s: %w", path, err)
	}
	d.lastAlive = info.ModTime()
	return nil
}
