//go:build darwin || freebsd

package freespace

import "syscall"

// blockSize returns the unit, in bytes, of the block counts in s.
func blockSize(s *syscall.Statfs_t) uint64 {
	return uint64(s.Bsize) //nolint:unconvert // the type depends on the system
}
