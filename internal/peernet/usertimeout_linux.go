package peernet

import (
	"net"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// tcpUserTimeout is the TCP_USER_TIMEOUT of peer connections: how long sent data may stay
// unacknowledged before the connection fails. Without it, TCP's exponential backoff could keep a
// connection silent for another minute after a one-minute partition heals.
const tcpUserTimeout = 2 * MaxRoundTrip

// controlUserTimeout is a Control function for net.Dialer and net.ListenConfig that sets
// TCP_USER_TIMEOUT. Accepted connections inherit the option.
func controlUserTimeout(network, _ string, c syscall.RawConn) error {
	if !strings.HasPrefix(network, "tcp") {
		return nil
	}
	return setUserTimeout(c, tcpUserTimeout)
}

func setUserTimeout(c syscall.RawConn, d time.Duration) error {
	var err error
	if e := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d/time.Millisecond))
	}); e != nil {
		return e
	}
	return err
}

// adjustUserTimeout changes the TCP_USER_TIMEOUT of c to d. Bulk transfers need a longer timeout,
// because the kernel also counts the time in which the peer is alive but not reading, for example
// because its disk is slow.
func adjustUserTimeout(c net.Conn, d time.Duration) {
	for {
		outer, ok := c.(interface{ NetConn() net.Conn })
		if !ok {
			break
		}
		c = outer.NetConn()
	}
	if s, ok := c.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			_ = setUserTimeout(raw, d) // fails only on a closed connection, which its owner detects
		}
	}
}
