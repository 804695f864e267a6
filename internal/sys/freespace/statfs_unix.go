//go:build linux || darwin || freebsd

package freespace

import "syscall"

// minInodes is the number of inodes that a snapshot and a log segment need together.
const minInodes = 4

// Of returns the free bytes available to this process, and the total size, of the file system that
// contains dir. A file system without free inodes has no free bytes, because no file can be created.
func Of(dir string) (free, total uint64, err error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, 0, err
	}
	free, total = convertToBytes(&s)
	if lacksInodes(&s) {
		free = 0
	}
	return free, total, nil
}

// outOfInodes reports whether the file system that contains dir is known to have no free inodes.
func outOfInodes(dir string) bool {
	var s syscall.Statfs_t
	return syscall.Statfs(dir, &s) == nil && lacksInodes(&s)
}

// lacksInodes reports whether s has fewer than minInodes free inodes. File systems that do not count
// inodes, such as Btrfs, report a total of 0 or -1.
func lacksInodes(s *syscall.Statfs_t) bool {
	return int64(s.Files) > 0 && s.Ffree < minInodes
}

// convertToBytes converts the block counts in s to bytes.
func convertToBytes(s *syscall.Statfs_t) (free, total uint64) {
	// On FreeBSD, Bavail is signed, and is negative while the superuser's reserve is in use.
	available := uint64(max(s.Bavail, 0)) //nolint:unconvert // the type depends on the system
	return available * blockSize(s), s.Blocks * blockSize(s)
}
