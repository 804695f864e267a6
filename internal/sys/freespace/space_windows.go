package freespace

import (
	"path/filepath"

	"golang.org/x/sys/windows"
)

// Of returns the free bytes available to this process, and the total size, of the volume that
// contains dir. Both respect the user's disk quota.
func Of(dir string) (free, total uint64, err error) {
	// The name of a network share must end with a separator.
	name, err := windows.UTF16PtrFromString(filepath.Clean(dir) + `\`)
	if err != nil {
		return 0, 0, err
	}
	if err := windows.GetDiskFreeSpaceEx(name, &free, &total, nil); err != nil {
		return 0, 0, err
	}
	return free, total, nil
}

func outOfInodes(string) bool { return false }
