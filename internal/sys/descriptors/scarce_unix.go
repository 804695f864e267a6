//go:build unix

// Package descriptors reports whether the process is running out of file descriptors.
package descriptors

import (
	"os"
	"syscall"
)

// Scarce reports whether the lower half of the descriptors that the process may open is in use. It
// relies on the kernel assigning the lowest free number.
func Scarce() bool {
	r, w, err := os.Pipe()
	if err != nil {
		return true
	}
	lowest := uint64(r.Fd())
	_, _ = r.Close(), w.Close()

	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return true
	}
	return lowest >= uint64(limit.Cur)/2 //nolint:unconvert // it is signed on FreeBSD
}
