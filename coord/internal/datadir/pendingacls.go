package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// pendingACLsFile holds the ACLs of eventual routes from an offline restore until the first start.
const pendingACLsFile = "restored-acls"

// SavePendingACLs stores encoded ACLs for ApplyPendingACLs, unless there are none.
func (d *Dir) SavePendingACLs(acls []byte) error {
	if len(acls) == 0 {
		return nil
	}
	return WriteFile(d.path, pendingACLsFile, acls)
}

// ApplyPendingACLs passes the stored ACLs, if any, to apply, which must persist them. It then
// deletes them durably, so that a later start cannot undo newer changes.
func (d *Dir) ApplyPendingACLs(apply func(acls []byte) error) error {
	path := filepath.Join(d.path, pendingACLsFile)
	acls, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = apply(acls)
	}
	if err == nil {
		err = errors.Join(os.Remove(path), atomicfile.SyncDir(d.path))
	}
	if err != nil {
		return fmt.Errorf("coord: apply the restored ACLs in %s: %w", path, err)
	}
	return nil
}
