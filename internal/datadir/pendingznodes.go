package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// pendingZnodesFile holds the znodes of eventual routes from an offline restore until the first
// start. Its name dates from release 0.4.0, which restored only ACLs.
const pendingZnodesFile = "restored-acls"

// SavePendingZnodes stores encoded znodes for ApplyPendingZnodes, unless there are none.
func (d *Dir) SavePendingZnodes(znodes []byte) error {
	if len(znodes) == 0 {
		return nil
	}
	return WriteFile(d.Disk, d.path, pendingZnodesFile, znodes)
}

// ApplyPendingZnodes passes the stored znodes, if any, to apply, which must persist them. It then
// deletes them durably, so that a later start cannot undo newer changes.
func (d *Dir) ApplyPendingZnodes(apply func(znodes []byte) error) error {
	path := filepath.Join(d.path, pendingZnodesFile)
	znodes, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = apply(znodes)
	}
	if err == nil {
		err = errors.Join(os.Remove(path), d.Disk.SyncDir(d.path))
	}
	if err != nil {
		return fmt.Errorf("coord: apply the restored znodes in %s: %w", path, err)
	}
	return nil
}
