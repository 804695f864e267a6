//go:build !race

package rawsock

import (
	"syscall"
	"unsafe"
)

// maxRaw is the largest write that bypasses the scheduler. A larger one can take long enough that
// other goroutines should get the processor.
const maxRaw = 16 << 10

// Read is like syscall.Read. fd must be non-blocking.
func Read(fd uintptr, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(syscall.SYS_READ, fd,
		uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	return result(n, errno)
}

// Write is like syscall.Write. fd must be non-blocking.
func Write(fd uintptr, p []byte) (int, error) {
	if len(p) > maxRaw {
		return syscall.Write(int(fd), p)
	}
	n, _, errno := syscall.RawSyscall(syscall.SYS_WRITE, fd,
		uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	return result(n, errno)
}
