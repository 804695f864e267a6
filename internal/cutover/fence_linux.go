package cutover

import (
	"fmt"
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

// checkNotMounted rejects a mount point, which cannot be renamed.
func checkNotMounted(path string) error {
	var self, parent unix.Stat_t
	if unix.Lstat(path, &self) == nil && unix.Stat(filepath.Dir(path), &parent) == nil &&
		self.Dev != parent.Dev {
		return fmt.Errorf("%s is a mount point: mount its parent directory instead", path)
	}
	return nil
}
