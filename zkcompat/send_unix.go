//go:build unix

package zkcompat

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/strata-coord/strata/internal/sys/rawsock"
)

// once implements sender.write with a single write to a non-blocking socket.
func (q *sender) once(fd uintptr) bool {
	for {
		n, err := rawsock.Write(fd, q.now)
		switch {
		case err == nil:
			q.n = n
		case errors.Is(err, syscall.EINTR):
			continue
		case errors.Is(err, syscall.EAGAIN):
		default:
			q.err = err
		}
		return true
	}
}

// nonblockingReads reports whether readNow works on this platform.
const nonblockingReads = true

// readNow reads from fd without blocking. It returns errAgain if no input is available.
func readNow(fd uintptr, p []byte) (int, error) {
	for {
		n, err := rawsock.Read(fd, p)
		switch {
		case err == nil && n == 0:
			return 0, io.EOF
		case err == nil:
			return n, nil
		case errors.Is(err, syscall.EAGAIN):
			return 0, errAgain
		case !errors.Is(err, syscall.EINTR):
			return 0, fmt.Errorf("read: %w", err)
		}
	}
}
