package main

import (
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	defaultTimerSlack = 50 * time.Microsecond // the Linux default; see prctl(2)
	timerSlack        = time.Millisecond
)

// raiseTimerSlack re-executes the process with a timer slack of one millisecond. While a member
// flushes its log or sends messages, Go's sysmon thread wakes every 20 µs, which can cost a quarter
// of the CPU time. That thread starts before main and inherits its slack, so only an exec can
// change it. A non-default slack, such as one set by systemd's TimerSlackNSec=, is kept. On any
// error, the process continues unchanged.
func raiseTimerSlack() {
	runtime.LockOSThread() // timer slack is per thread, and survives exec
	defer runtime.UnlockOSThread()
	now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(now) != defaultTimerSlack {
		return
	}
	self, err := os.Executable()
	if err != nil || unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) != nil {
		return
	}
	_ = syscall.Exec(self, os.Args, os.Environ()) // it returns only if it fails
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(defaultTimerSlack), 0, 0, 0)
}
