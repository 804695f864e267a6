package rawsock

import (
	"syscall"
	"unsafe"
)

// Poll is like syscall.EpollWait with a timeout of zero.
func Poll(epoll uintptr, events []syscall.EpollEvent) (int, error) {
	n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, epoll,
		uintptr(unsafe.Pointer(unsafe.SliceData(events))), uintptr(len(events)), 0, 0, 0)
	return result(n, errno)
}

// result converts the results of a raw system call to those of package syscall's wrappers.
func result(n uintptr, errno syscall.Errno) (int, error) {
	if errno != 0 {
		return -1, errno
	}
	return int(n), nil
}
