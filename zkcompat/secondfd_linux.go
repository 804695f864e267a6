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
	fd, err := syscall.Dup(e.fd)
	if err != nil {
		release()
		return nil, fmt.Errorf("duplicate the socket descriptor: %w", err)
	}
	// os.NewFile registers the descriptor with Go's network poller.
	return &secondFD{os.NewFile(uintptr(fd), "client"), release}, nil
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
