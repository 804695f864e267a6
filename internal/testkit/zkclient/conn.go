package zkclient

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

var (
	// ErrExpired means that the session passed to Dial has expired or was closed.
	ErrExpired = errors.New("the session has ended")
	// ErrLost means that the connection closed before the reply. The request's outcome is unknown.
	ErrLost = errors.New("the connection is lost")
	// ErrOutOfOrder is the cause of ErrLost if a reply did not answer the oldest request.
	ErrOutOfOrder = errors.New("a reply is out of order")
)

// Dialer opens a TCP connection. It lets the caller choose the source address.
type Dialer func(ctx context.Context, addr string) (net.Conn, error)

// Session is the state that a client keeps when it reconnects.
type Session struct {
	ID       int64 // 0 opens a new session
	Password []byte
	Timeout  time.Duration // whole milliseconds
	Seen     int64         // the largest zxid of a reply

	// AllowReadOnly lets the server accept the connection in read-only mode.
	AllowReadOnly bool
	// BaseXid precedes the xid of a connection's first request.
	BaseXid int32
}

// Reply is the response to a request.
type Reply struct {
	Zxid int64
	Code jute.Code
	Body []byte // the record after the header
	Err  error  // ErrLost if no response arrived
}

// OK reports whether the request succeeded.
func (r *Reply) OK() bool { return r.Err == nil && r.Code == jute.CodeOK }

func (r *Reply) String() string {
	if r.Err != nil {
		return r.Err.Error()
	}
	return fmt.Sprintf("code %d, zxid %#x", r.Code, r.Zxid)
}

// Conn is a connection with a session. Its methods may be called concurrently.
type Conn struct {
	nc     net.Conn
	reader chan struct{} // closed when the reader goroutine has exited

	readOnly bool  // set by the handshake
	answered int32 // the xid of the last reply; owned by the reader goroutine

	mu      sync.Mutex
	session Session       // guarded by mu
	xid     int32         // guarded by mu; the xid of the last request
	waiting []func(Reply) // guarded by mu; callbacks in request order
	lost    error         // guarded by mu; set when the connection has ended

	onEvent func(jute.WatcherEvent) // guarded by mu; nil discards events
}

// Dial connects to a member, and opens or resumes the session s. It returns ErrExpired or a
// network error.
func Dial(ctx context.Context, dial Dialer, addr string, s Session) (*Conn, error) {
	nc, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { nc.Close() })
	c := &Conn{nc: nc, session: s, xid: s.BaseXid, answered: s.BaseXid, reader: make(chan struct{})}
	err = c.handshake()
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		nc.Close()
		return nil, err
	}
	go c.read()
	return c, nil
}

func (c *Conn) handshake() error {
	s := &c.session
	r, err := Handshake(c.nc, jute.ConnectRequest{
		LastZxidSeen: s.Seen, Timeout: int32(s.Timeout.Milliseconds()), SessionID: s.ID,
		Password: s.Password, HasReadOnly: true, ReadOnly: s.AllowReadOnly,
	})
	if err != nil {
		return err
	}
	if r.SessionID == 0 {
		return ErrExpired
	}
	s.ID, s.Password, s.Timeout = r.SessionID, r.Password[:], time.Duration(r.Timeout)*time.Millisecond
	c.readOnly = r.ReadOnly
	return nil
}

// ReadOnly reports whether the server accepted the connection in read-only mode.
func (c *Conn) ReadOnly() bool { return c.readOnly }

// read delivers replies until the connection ends.
func (c *Conn) read() {
	defer close(c.reader)
	in := bufio.NewReaderSize(c.nc, 64<<10)
	for {
		r, err := c.next(in)
		if err != nil {
			c.end(err)
			return
		}
		if callback := c.take(r.Zxid); callback != nil {
			callback(r)
		}
	}
}

// OnEvent sets the handler for watch events. The handler runs before any later reply is delivered,
// and must not block.
func (c *Conn) OnEvent(handler func(jute.WatcherEvent)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.onEvent = handler
}

func (c *Conn) dispatchEvent(d *jute.Decoder) error {
	var event jute.WatcherEvent
	if err := event.Decode(d); err != nil {
		return err
	}
	c.mu.Lock()
	handler := c.onEvent
	c.mu.Unlock()
	if handler != nil {
		handler(event)
	}
	return nil
}

// next returns the next reply, after dispatching the events that precede it.
func (c *Conn) next(in io.Reader) (Reply, error) {
	for {
		h, record, err := ReadMessage(in)
		if err != nil {
			return Reply{}, err
		}
		if h.Xid == jute.XidEvent {
			if err := c.dispatchEvent(jute.NewDecoder(record)); err != nil {
				return Reply{}, err
			}
		} else if h.Xid != jute.XidPing {
			c.answered++
			if h.Xid != c.answered {
				return Reply{}, fmt.Errorf("%w: xid %d, want %d", ErrOutOfOrder, h.Xid, c.answered)
			}
			return Reply{Zxid: h.Zxid, Code: h.Code, Body: record}, nil
		}
	}
}

func (c *Conn) take(zxid int64) func(Reply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.session.Seen = max(c.session.Seen, zxid)
	if len(c.waiting) == 0 {
		return nil
	}
	callback := c.waiting[0]
	c.waiting = c.waiting[1:]
	return callback
}

// end closes the connection and fails all pending requests.
func (c *Conn) end(err error) {
	c.mu.Lock()
	if c.lost == nil {
		c.lost = fmt.Errorf("%w: %w", ErrLost, err)
	}
	lost, waiting := c.lost, c.waiting
	c.waiting = nil
	c.mu.Unlock()
	c.nc.Close()
	for _, callback := range waiting {
		callback(Reply{Err: lost})
	}
}

// Send sends a request without waiting. The reader goroutine passes the reply to the callback,
// which must not block.
func (c *Conn) Send(op jute.Opcode, record []byte, callback func(Reply)) {
	c.mu.Lock()
	if c.lost != nil {
		err := c.lost
		c.mu.Unlock()
		callback(Reply{Err: err})
		return
	}
	defer c.mu.Unlock()
	c.xid++
	h := jute.RequestHeader{Xid: c.xid, Op: op}
	c.waiting = append(c.waiting, callback)
	if _, err := c.nc.Write(jute.EndFrame(append(h.Append(jute.BeginFrame(nil)), record...), 0)); err != nil {
		c.nc.Close() // the reader goroutine then fails the request
	}
}

// Do sends a request about a znode and waits for the reply. When ctx ends first, the connection is
// closed.
func (c *Conn) Do(ctx context.Context, op jute.NodeOp) Reply {
	defer context.AfterFunc(ctx, func() { c.nc.Close() })()
	answer := make(chan Reply, 1)
	c.Send(op.Op, op.Append(nil), func(r Reply) { answer <- r })
	return <-answer
}

// Session returns the current state of the session.
func (c *Conn) Session() Session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.session
}

// Lost returns the reason why the connection closed, or nil if it is open.
func (c *Conn) Lost() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lost
}

// Close closes the connection but not the session, and waits for all pending callbacks.
func (c *Conn) Close() {
	c.nc.Close()
	<-c.reader
}
