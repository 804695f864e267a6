package zkcompat

import (
	"fmt"
	"io"
	"os"
	"syscall"
)

// blockingWriter returns a writer for a slow client. It duplicates the socket's descriptor, so that
// writes can block until the client reads.
func (e *eventConn) blockingWriter() (io.WriteCloser, error) {
	release, err := e.conn.srv.clients.secondFD()
	if err != nil {
		return nil, err
	}
	f, err := e.duplicate()
	if err != nil {
		release()
		return nil, err
	}
	return &secondFD{f, release}, nil
}

// duplicate returns a second descriptor for the socket, registered with Go's network poller. Unlike
// dup(2), it sets close-on-exec, so that child processes do not inherit the connection.
func (e *eventConn) duplicate() (*os.File, error) {
	fd, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(e.fd), syscall.F_DUPFD_CLOEXEC, 0)
	if errno != 0 {
		return nil, fmt.Errorf("duplicate the socket descriptor: %w", errno)
	}
	return os.NewFile(fd, "client"), nil
}

// secondFD is a duplicate of a connection's file descriptor. Closing it releases its reservation.
type secondFD struct {
	*os.File
	release func()
}

func (d *secondFD) Close() error {
	defer d.release()
	return d.File.Close()
}
