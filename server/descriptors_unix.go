//go:build unix

package server

import "syscall"

// openFiles returns the number of files that this process may have open.
func openFiles() (n uint64, known bool) {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil {
		return assumedFiles, false
	}
	return uint64(l.Cur), true //nolint:unconvert // it is signed on FreeBSD
}
