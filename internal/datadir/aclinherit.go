package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// aclInheritFile is an empty file that exists if ACL inheritance was last known to be on.
const aclInheritFile = "acl-inherit"

// ACLInherit returns the value of the last SaveACLInherit. After an I/O error it returns true,
// which is the stricter setting.
func (d *Dir) ACLInherit() bool {
	_, err := os.Stat(filepath.Join(d.path, aclInheritFile))
	return !errors.Is(err, fs.ErrNotExist)
}

// SaveACLInherit records whether the cluster's ACL inheritance is on.
func (d *Dir) SaveACLInherit(on bool) error {
	if on {
		return d.write(aclInheritFile, nil)
	}
	return os.RemoveAll(filepath.Join(d.path, aclInheritFile))
}
