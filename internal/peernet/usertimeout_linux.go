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

// controlTimeouts is a Control function for net.Dialer and net.ListenConfig that sets
// TCP_USER_TIMEOUT and tunes retransmissions. Accepted connections inherit the options.
func controlTimeouts(network, _ string, c syscall.RawConn) error {
	if !strings.HasPrefix(network, "tcp") {
		return nil
	}
	if err := c.Control(tuneRetransmission); err != nil {
		return err
	}
	return setUserTimeout(c, tcpUserTimeout)
}

const (
	tcpRTOMinUS = 45 // the socket option TCP_RTO_MIN_US, available from Linux 6.15
	// minRetransmitTimeout exceeds the 40 ms for which Linux delays an acknowledgement.
	minRetransmitTimeout = 50 * time.Millisecond
)

// tuneRetransmission makes TCP resend small messages sooner. A connection with few packets in
// flight detects a loss only by a timeout, which by default starts at 200 ms and doubles. Two lost
// packets would then look like a failed leader, and five would break the connection. With these
// options, the first six timeouts do not grow. Errors are ignored, because a connection also works
// on a kernel without the options.
func tuneRetransmission(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1)
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, tcpRTOMinUS, int(minRetransmitTimeout.Microseconds()))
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
		outer, ok := c.(wrapperConn)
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
