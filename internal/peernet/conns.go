package peernet

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
)

// These are the optional methods of a stream. The standard library's connections have them too.
type (
	halfCloser  interface{ CloseWrite() error }
	wrapperConn interface{ NetConn() net.Conn }
	tlsConn     interface{ ConnectionState() tls.ConnectionState }
)

var (
	_ halfCloser  = relayed{}
	_ wrapperConn = (*peekedConn)(nil)
	_ wrapperConn = (*verifiedConn)(nil)
	_ tlsConn     = tokenConn{}
)

// Conns tracks connections that are handed to a library that does not reliably close them, so that
// their owner can. It is safe for concurrent use.
type Conns struct {
	mu     sync.Mutex
	open   map[*trackedConn]struct{} // guarded by mu
	closed bool                      // guarded by mu
}

type trackedConn struct {
	net.Conn
	of *Conns
}

func (c *trackedConn) Close() error {
	c.of.mu.Lock()
	delete(c.of.open, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}

// Add tracks the result of a dial or an accept, and passes any error through. After CloseAll, it
// closes the connection and returns net.ErrClosed.
func (s *Conns) Add(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	t := &trackedConn{Conn: c, of: s}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	if s.open == nil {
		s.open = make(map[*trackedConn]struct{})
	}
	s.open[t] = struct{}{}
	return t, nil
}

// CloseAll closes all tracked connections, and any that are added later.
func (s *Conns) CloseAll() {
	s.mu.Lock()
	open := s.open
	s.open, s.closed = nil, true
	s.mu.Unlock()
	for c := range open {
		c.Conn.Close()
	}
}
