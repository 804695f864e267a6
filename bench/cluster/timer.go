package cluster

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// preciseTimer waits on a timerfd. In an idle process, Go's timers have a resolution of one
// millisecond, which would double a delay of 500 µs. It is not safe for concurrent use.
type preciseTimer struct {
	fd   int
	file *os.File // owns fd
}

func newPreciseTimer() (*preciseTimer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	return &preciseTimer{fd, os.NewFile(uintptr(fd), "timerfd")}, nil
}

func (t *preciseTimer) sleepUntil(due time.Time) {
	d := time.Until(due)
	if d <= 0 {
		return
	}
	expiry := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}
	if unix.TimerfdSettime(t.fd, 0, &expiry, nil) == nil {
		var expirations [8]byte
		_, _ = t.file.Read(expirations[:])
	}
	time.Sleep(time.Until(due)) // returns immediately, unless the timerfd has failed
}

func (t *preciseTimer) close() { t.file.Close() }
