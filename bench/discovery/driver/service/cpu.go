package service

import (
	"crypto/sha256"
	"errors"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// RequestCost is the CPU time of one request to PathWork, whatever the machine's speed.
const RequestCost = 2 * time.Millisecond

// These are Linux's CLOCK_PROCESS_CPUTIME_ID and CLOCK_THREAD_CPUTIME_ID.
const processClock, threadClock = 2, 3

// compute hashes and allocates for the given CPU time. It does not lock its thread, because that
// would change how Go schedules the application.
func compute(left time.Duration) error {
	for left > 0 {
		took, err := cpuTimeOf(threadClock, func() error {
			var garbage []byte
			for len(garbage) < 1024 {
				sum := sha256.Sum256(garbage)
				garbage = append(garbage, sum[:]...)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if took > 0 && took < time.Millisecond { // otherwise the goroutine has changed threads
			left -= took
		}
	}
	return nil
}

// cpuTimeOf returns how far a CPU clock advances during f.
func cpuTimeOf(clock uintptr, f func() error) (time.Duration, error) {
	before, beforeErr := readClock(clock)
	err := f()
	after, afterErr := readClock(clock)
	return after - before, errors.Join(beforeErr, err, afterErr)
}

// readClock uses a raw system call, which does not enter Go's scheduler.
func readClock(clock uintptr) (time.Duration, error) {
	var t syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&t)), 0)
	if errno != 0 {
		return 0, os.NewSyscallError("clock_gettime", errno)
	}
	return time.Duration(t.Nano()), nil
}
