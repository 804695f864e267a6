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
	return uint64(s.Bavail) * uint64(s.Bsize), uint64(s.Blocks) * uint64(s.Bsize), nil //nolint:unconvert // other systems have other types
}
