//go:build unix && (!linux || race)

package rawsock

import "syscall"

// Read is like syscall.Read. fd must be non-blocking.
func Read(fd uintptr, p []byte) (int, error) { return syscall.Read(int(fd), p) }

// Write is like syscall.Write. fd must be non-blocking.
func Write(fd uintptr, p []byte) (int, error) { return syscall.Write(int(fd), p) }
