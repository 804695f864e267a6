//go:build linux || darwin || freebsd

package freespace

import "syscall"

// Of returns the free bytes available to this process, and the total size, of the file system that
// contains dir.
func Of(dir string) (free, total uint64, err error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, 0, err
	}
	free, total = convertToBytes(&s)
	return free, total, nil
}

// convertToBytes converts the block counts in s to bytes.
func convertToBytes(s *syscall.Statfs_t) (free, total uint64) {
	// On FreeBSD, Bavail is signed, and is negative while the superuser's reserve is in use.
	available := uint64(max(s.Bavail, 0)) //nolint:unconvert // the type depends on the system
	return available * blockSize(s), s.Blocks * blockSize(s)
}
