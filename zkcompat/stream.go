package zkcompat

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/strata-coord/strata/zkcompat/jute"
)

// stream is the state of a connection that a goroutine of its own reads: with TLS, for four-letter
// words, and on platforms without event loops (see loop_linux.go) always. Its reader owns it.
type stream struct {
	conn *conn    // constant
	nc   net.Conn // its TCP connection: for deadlines and its end. Constant
	// raw: of nc; nil: it has none, so goroutines always write to it. Constant
	raw      syscall.RawConn
	wrapping wrapping
	// rw is what requests and replies go through: nc, or the TLS in it. The handshake sets it.
	rw  io.ReadWriter
	r   *bufio.Reader // of rw; nil while there is nothing to read
	tls *tls.Conn     // nil: plain

	src source
	// ready: is peek; nil: the connection keeps its buffer while it waits
	ready  func(fd uintptr) bool
	failed error // the result of peek
}

func newStream(c *conn, nc net.Conn, w wrapping) *stream {
	s := &stream{conn: c, nc: nc, rw: nc, wrapping: w}
	if sc, ok := nc.(syscall.Conn); ok {
		s.raw, _ = sc.SyscallConn() // without one, see raw
	}
	s.src.nc = nc
	return s
}

// errAgain says that there is nothing to read now.
var errAgain = errors.New("nothing to read")

// source fills a stream's buffer.
type source struct {
	nc     net.Conn
	early  []byte  // was read before the stream was made
	fd     uintptr // used if trying is set
	trying bool    // Read doesn't wait, but returns errAgain
}

func (s *source) Read(p []byte) (int, error) {
	switch {
	case len(s.early) > 0:
		n := copy(p, s.early)
		s.early = s.early[n:]
		return n, nil
	case s.trying:
		return readNow(s.fd, p)
	}
	return s.nc.Read(p)
}

// serve reads until the connection ends.
func (s *stream) serve() error {
	c := s.conn
	s.r = c.srv.readers.Get().(*bufio.Reader)
	s.r.Reset(&s.src)
	defer func() {
		if s.tls == nil { // its readers are its own
			s.putReader()
		} else if c.srv.cfg.TLS.reverifies() {
			c.srv.credentials.Remove(s.nc)
		}
	}()
	reader, err := s.greet()
	if !reader {
		c.out.kill(errGone)
		s.nc.Close()
		return err
	}
	if nonblockingReads && s.raw != nil && s.tls == nil {
		s.ready = s.peek
	}
	err = s.read()
	if c.wind(err) {
		s.hangUp()
	}
	s.nc.Close()
	c.out.quiet()
	c.retire()
	return err
}

// read handles requests until the connection ends.
func (s *stream) read() error {
	c := s.conn
	for {
		heard := !s.arrived()
		if heard {
			if c.out.settle() {
				c.send()
			}
			if err := s.rest(); err != nil {
				return err
			}
			c.heard = time.Now()
		}
		body, err := s.frame()
		if err == nil {
			err = c.unservable()
		}
		if err != nil {
			return err
		}
		c.lease.Load().touch(c, heard)
		c.srv.totals.received.Add(1)
		if err := s.handle(body); err != nil {
			return err
		}
		c.srv.memory.progress(c, true)
	}
}

// handle handles a request when there is room for it.
func (s *stream) handle(body []byte) error {
	c := s.conn
	defer reassured(c)()
	if _, err := c.admitted(body, true); err != nil {
		return err
	}
	if err := c.srv.memory.relieved(c, len(body)); err != nil {
		return err
	}
	defer c.srv.memory.unprotect(c)
	return c.dispatch(body)
}

// arrived reports whether the next request is complete in the buffer.
func (s *stream) arrived() bool {
	if s.r == nil {
		return false
	}
	n := s.r.Buffered() - 4
	if n < 0 {
		return false
	}
	head, err := s.r.Peek(4)
	return err == nil && n >= int(int32(binary.BigEndian.Uint32(head)))
}

// frame reads one request's body. If c.borrowed is set, it is valid until the next call.
func (s *stream) frame() ([]byte, error) {
	head, err := s.r.Peek(4)
	if err != nil {
		return nil, err
	}
	n := int(int32(binary.BigEndian.Uint32(head)))
	if s.conn.srv.doubtful(n) {
		if head, err = s.r.Peek(4 + jute.RequestHeaderLen); err != nil {
			return nil, err
		}
	}
	if err := s.conn.srv.bounds(head); err != nil {
		return nil, err
	}
	if _, err := s.r.Discard(4); err != nil {
		return nil, err
	}
	return s.body(n)
}

func (s *stream) body(n int) ([]byte, error) {
	c := s.conn
	if c.borrowed = n <= smallFrame; c.borrowed {
		b, err := s.r.Peek(n)
		if err == nil {
			_, err = s.r.Discard(n)
		}
		return b, err
	}
	if n > largeFrame {
		stop := reassured(c)
		err := c.srv.memory.makeRoom(c, n)
		if stop(); err != nil {
			return nil, err
		}
	}
	b := make([]byte, n)
	for got := 0; got < n; {
		m, err := s.r.Read(b[got:])
		if got += m; err != nil && got < n {
			return nil, err
		}
		c.srv.memory.progress(c, false)
	}
	return b, nil
}

// rest waits for the next request, without a buffer where that is possible.
func (s *stream) rest() error {
	if s.ready == nil || s.r != nil && s.r.Buffered() > 0 {
		return nil
	}
	s.putReader()
	if !s.conn.waits() {
		s.conn.last = nil // with its answer
	}
	if err := s.raw.Read(s.ready); err != nil {
		return err
	}
	return s.failed
}

// peek takes a buffer and reads into it if something has arrived.
func (s *stream) peek(fd uintptr) bool {
	r := s.conn.srv.readers.Get().(*bufio.Reader)
	s.src.fd, s.src.trying = fd, true
	r.Reset(&s.src)
	_, err := r.Peek(1)
	s.src.trying = false
	s.r, s.failed = r, err
	if errors.Is(err, errAgain) {
		s.putReader()
		return false
	}
	return true
}

func (s *stream) putReader() {
	if s.r != nil {
		s.r.Reset(nil)
		s.conn.srv.readers.Put(s.r)
		s.r = nil
	}
}

// discard reads and drops input until the client hangs up or a deadline ends.
func (s *stream) discard() {
	b := make([]byte, smallFrame)
	for {
		if _, err := s.nc.Read(b); err != nil {
			return
		}
	}
}

// doubtful reports whether the kind of request decides if it may have n bytes.
func (s *Server) doubtful(n int) bool {
	return n > s.cfg.MaxFrame && n <= s.cfg.MaxFrame*WatchesFactor
}

// bounds checks the length in a frame's head. If it is doubtful, head must include the request's
// header.
func (s *Server) bounds(head []byte) error {
	n, limit := int(int32(binary.BigEndian.Uint32(head))), s.cfg.MaxFrame
	if s.doubtful(n) {
		var h jute.RequestHeader
		if err := h.Decode(jute.NewDecoder(head[4:])); err != nil {
			return fmt.Errorf("%w: %d: %w", errFrame, n, err)
		}
		if h.Op == jute.OpSetWatches || h.Op == jute.OpSetWatches2 {
			limit *= WatchesFactor
		}
	}
	if n < jute.RequestHeaderLen || n > limit {
		return fmt.Errorf("%w: %d", errFrame, n)
	}
	return nil
}
