package cutover

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// exchange atomically swaps two directory entries.
func exchange(a, b string) error {
	if err := unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE); err != nil {
		return &os.LinkError{Op: "exchange", Old: a, New: b, Err: err}
	}
	return nil
}

// inheritOwner gives the files in dir to the owner of its parent if the process runs as root, so
// that the server's user can write them.
func inheritOwner(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	var parent unix.Stat_t
	if err := unix.Stat(filepath.Dir(dir), &parent); err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, int(parent.Uid), int(parent.Gid)))
	})
}

// checkNotMounted rejects a mount point, which cannot be renamed.
func checkNotMounted(path string) error {
	var self, parent unix.Stat_t
	if unix.Lstat(path, &self) == nil && unix.Stat(filepath.Dir(path), &parent) == nil &&
		self.Dev != parent.Dev {
		return fmt.Errorf("%s is a mount point: mount its parent directory instead", path)
	}
	return nil
}
