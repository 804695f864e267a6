//go:build unix

package rawsock

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// Wrap returns a connection that behaves like c, but uses this package's Write and, unless the
// connection is busy, its Read. It returns c itself unless that is a TCP connection.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	return &conn{TCPConn: tcp, raw: raw, opened: time.Now()}
}

// busyInterval is the time between reads below which a connection uses ordinary reads. The monitor
// thread then stays awake, which costs little at that rate and shortens the time to wake a thread.
const busyInterval = 250 * time.Microsecond

type conn struct {
	*net.TCPConn
	raw      syscall.RawConn
	opened   time.Time
	lastRead atomic.Int64 // when the last read began, as a Duration since opened
}

func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if now := int64(time.Since(c.opened)); now-c.lastRead.Swap(now) < int64(busyInterval) {
		return c.TCPConn.Read(p)
	}
	var n int
	var failed error
	err := c.raw.Read(func(fd uintptr) bool {
		for {
			if n, failed = Read(fd, p); !errors.Is(failed, syscall.EINTR) {
				return !errors.Is(failed, syscall.EAGAIN)
			}
		}
	})
	if err != nil || failed != nil {
		return 0, c.opError("read", err, failed)
	}
	if n == 0 {
		return 0, io.EOF
	}
	return n, nil
}

func (c *conn) Write(p []byte) (int, error) {
	var written int
	var failed error
	err := c.raw.Write(func(fd uintptr) bool {
		for written < len(p) {
			switch n, err := Write(fd, p[written:]); {
			case err == nil:
				written += n
			case errors.Is(err, syscall.EAGAIN):
				return false
			case !errors.Is(err, syscall.EINTR):
				failed = err
				return true
			}
		}
		return true
	})
	if err != nil || failed != nil {
		return written, c.opError("write", err, failed)
	}
	return written, nil
}

// opError returns the error that package net would. wait is the error from waiting for the socket,
// such as a timeout, and call is the error of the system call.
func (c *conn) opError(op string, wait, call error) error {
	cause := os.NewSyscallError(op, call)
	if e, ok := errors.AsType[*net.OpError](wait); ok {
		cause = e.Err
	}
	return &net.OpError{
		Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: cause,
	}
}
