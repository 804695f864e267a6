//go:build unix

package server

import "syscall"

// openFiles returns the number of files that this process may have open.
func openFiles() (n uint64, known bool) {
	var l syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l)
	return uint64(l.Cur), err == nil //nolint:unconvert // it is signed on FreeBSD
}
