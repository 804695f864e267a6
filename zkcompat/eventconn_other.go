//go:build !linux

package zkcompat

import (
	"errors"
	"io"
	"sync/atomic"
)

// These stubs stand in for the epoll event loops, which exist only on Linux. On other platforms,
// every connection has a reader goroutine.
type (
	loops     struct{}
	eventConn struct {
		conn   *conn
		fd     int
		hungUp atomic.Bool
	}
)

func (s *Server) startLoops([]listenSocket) (*loops, error) { return nil, nil }

func (ls *loops) close() {}

func (e *eventConn) resume()      {}
func (e *eventConn) runBlocking() {}

func (e *eventConn) postpone(f func() error) error           { return f() }
func (e *eventConn) runValidation(f func() error) error      { return f() }
func (e *eventConn) blockingWriter() (io.WriteCloser, error) { return nil, errors.ErrUnsupported }
