package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/tiers"
)

// aliveFile lists the sessions that this member hosts but that other members opened. Its
// modification time is when the member last ran.
const aliveFile = "alive"

// AliveInterval is how often a running member calls RecordAlive.
const AliveInterval = time.Second

// LastAlive returns when the previous run last called RecordAlive, or zero if that is unknown.
func (d *Dir) LastAlive() time.Time { return d.lastAlive }

// Guests returns the sessions that this member hosted before its restart but had not opened itself,
// as last saved by RecordAlive.
func (d *Dir) Guests() []tiers.SessionID { return d.guests }

// RecordAlive saves, for the next start, that the member is running now and which sessions of other
// members it hosts. The file is replaced atomically but deliberately not synced: it is written up
// to once per AliveInterval, and losing it can only expire sessions that own no ephemeral znodes.
func (d *Dir) RecordAlive(guests []tiers.SessionID) error {
	path := filepath.Join(d.path, aliveFile)
	now := time.Now()
	err := os.Chtimes(path, now, now) // works on a full disk
	if errors.Is(err, fs.ErrNotExist) || !slices.Equal(guests, d.recorded) {
		var b strings.Builder
		for _, id := range guests {
			fmt.Fprintln(&b, id)
		}
		next := path + ".next"
		if err = os.WriteFile(next, []byte(b.String()), 0o600); err == nil {
			err = atomicfile.RenameWithoutSync(next, path)
		}
		if err == nil {
			d.recorded = guests
		}
	}
	if err != nil {
		return fmt.Errorf("coord: save the member's liveness record: %w", err)
	}
	return nil
}

// readAlive loads the time and the sessions that RecordAlive saved before the last restart.
func (d *Dir) readAlive() error {
	path := filepath.Join(d.path, aliveFile)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var b []byte
	if err == nil {
		b, err = os.ReadFile(path)
	}
	if err != nil {
		return fmt.Errorf("coord: read %s: %w", path, err)
	}
	d.guests = nil
	for line := range strings.Lines(string(b)) {
		id, err := strconv.ParseUint(strings.TrimSuffix(line, "\n"), 0, 64)
		if err != nil {
			return fmt.Errorf("coord: %s: %w: invalid session ID %q: delete the file; clients without ephemeral znodes may then get new sessions", path, ErrCorruptDir, line)
		}
		d.guests = append(d.guests, tiers.SessionID(id))
	}
	d.lastAlive = info.ModTime()
	return nil
}
