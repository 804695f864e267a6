//go:build unix

package peernet

import (
	"errors"
	"net"
	"syscall"

	"github.com/strata-coord/strata/internal/sys/rawsock"
)

// tryWriter returns a function that writes as much to c as is possible without blocking. It returns
// nil if c is not a raw socket.
func tryWriter(c net.Conn) func([]byte) (int, error) {
	if v, ok := c.(*verifiedConn); ok {
		c = v.Conn
	}
	s, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return nil
	}
	return func(b []byte) (n int, err error) {
		closed := raw.Write(func(fd uintptr) bool {
			for {
				n, err = rawsock.Write(fd, b)
				if !errors.Is(err, syscall.EINTR) {
					return true
				}
			}
		})
		if errors.Is(err, syscall.EAGAIN) {
			err = nil
		}
		return max(n, 0), errors.Join(closed, err)
	}
}
