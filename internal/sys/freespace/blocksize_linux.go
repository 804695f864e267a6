package freespace

import "syscall"

// blockSize returns the unit, in bytes, of the block counts in s. On Linux, that is Frsize. Bsize
// is the preferred transfer size, which can be 256 times as large on virtiofs.
func blockSize(s *syscall.Statfs_t) uint64 {
	if s.Frsize > 0 {
		return uint64(s.Frsize)
	}
	return uint64(s.Bsize)
}
