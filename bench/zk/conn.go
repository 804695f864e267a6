package zk

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const (
	sessionTimeout = 40 * time.Second
	maxFrame       = 64 << 20 // the maximum reply size in bytes
)

// Conn is a connection with a session. One goroutine may send and another receive.
//
// Unlike zkclient.Conn, it sends many requests in one write and reads replies without allocating.
// That matters because the load generator shares the CPU with the servers.
type Conn struct {
	nc net.Conn

	out []byte // frames not yet written; owned by the sender
	xid int32  // the last request ID; owned by the sender

	in   []byte           // the read buffer; owned by the receiver
	r, w int              // in[r:w] has been read but not yet parsed
	id   zkclient.Session // owned by the receiver
}

// DialOptions holds the options of Dial.
type DialOptions struct {
	Source  net.IP           // the local address; if nil, the system chooses one
	Buffer  int              // the initial read buffer size; the default is 4 KiB
	Resume  zkclient.Session // the session to resume; if zero, a new session is opened
	TLS     *tls.Config      // if nil, the connection is plaintext
	Timeout time.Duration    // the session timeout to request; the default is 40 seconds
}

// Dial connects to a server and opens or resumes a session. It returns zkclient.ErrExpired if the
// session cannot be resumed.
func Dial(ctx context.Context, addr string, opts DialOptions) (*Conn, error) {
	dialer := net.Dialer{KeepAlive: -1}
	if opts.Source != nil {
		dialer.LocalAddr = &net.TCPAddr{IP: opts.Source}
	}
	nc, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return NewConn(ctx, nc, opts)
}

// NewConn is like Dial, but uses an established connection, which it closes on failure.
func NewConn(ctx context.Context, nc net.Conn, opts DialOptions) (*Conn, error) {
	if opts.TLS != nil {
		nc = newDrainingConn(nc, opts.TLS)
	}
	stop := context.AfterFunc(ctx, func() { nc.Close() })
	c := &Conn{nc: nc, in: make([]byte, max(opts.Buffer, 256)), id: opts.Resume}
	if opts.Buffer == 0 {
		c.in = make([]byte, 4<<10)
	}
	err := c.handshake(cmp.Or(opts.Timeout, sessionTimeout))
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		nc.Close()
		return nil, err
	}
	return c, nil
}

func (c *Conn) handshake(timeout time.Duration) error {
	r, err := zkclient.Handshake(c.nc, jute.ConnectRequest{
		LastZxidSeen: c.id.Seen, Timeout: int32(timeout.Milliseconds()), SessionID: c.id.ID,
		Password: c.id.Password, HasReadOnly: true,
	})
	if err != nil {
		return err
	}
	if r.SessionID == 0 || r.Timeout <= 0 {
		return zkclient.ErrExpired
	}
	c.id.ID, c.id.Password = r.SessionID, append([]byte(nil), r.Password[:]...)
	return nil
}

// Queue adds a request to the send buffer and returns its xid. Flush sends the buffer.
func (c *Conn) Queue(op *jute.NodeOp) int32 {
	c.xid++
	at := len(c.out)
	h := jute.RequestHeader{Xid: c.xid, Op: op.Op}
	c.out = jute.EndFrame(op.Append(h.Append(jute.BeginFrame(c.out))), at)
	return c.xid
}

// queueBare queues a request whose body is empty or consists only of a path.
func (c *Conn) queueBare(op jute.Opcode, path string) {
	c.xid++
	at := len(c.out)
	h := jute.RequestHeader{Xid: c.xid, Op: op}
	c.out = h.Append(jute.BeginFrame(c.out))
	if path != "" {
		c.out = jute.AppendString(c.out, path)
	}
	c.out = jute.EndFrame(c.out, at)
}

// queueMulti queues an atomic multi request.
func (c *Conn) queueMulti(ops []jute.NodeOp) {
	c.xid++
	at := len(c.out)
	h := jute.RequestHeader{Xid: c.xid, Op: jute.OpMulti}
	c.out = jute.EndFrame(jute.AppendMulti(h.Append(jute.BeginFrame(c.out)), ops), at)
}

// Flush sends all queued requests.
func (c *Conn) Flush() error {
	if len(c.out) == 0 {
		return nil
	}
	_, err := c.nc.Write(c.out)
	c.out = c.out[:0]
	return err
}

// Reply is a response, or a watch event if Xid is jute.XidEvent.
type Reply struct {
	Xid  int32
	Code jute.Code
	Zxid int64
	Body []byte // the record; valid until the next Receive
}

// Receive waits for the next reply or event.
func (c *Conn) Receive() (Reply, error) {
	for {
		b, err := c.frame()
		if err != nil {
			return Reply{}, err
		}
		r, err := parseReply(b)
		if err != nil {
			return Reply{}, err
		}
		if r.Xid == jute.XidPing {
			continue
		}
		if r.Xid != jute.XidEvent {
			c.id.Seen = max(c.id.Seen, r.Zxid)
		}
		return r, nil
	}
}

// parseReply decodes a reply header without a jute.Decoder, which would cost an allocation per
// request.
func parseReply(b []byte) (Reply, error) {
	if len(b) < 16 {
		return Reply{}, fmt.Errorf("reply too short (%d bytes)", len(b))
	}
	return Reply{Xid: int32(binary.BigEndian.Uint32(b)), Zxid: int64(binary.BigEndian.Uint64(b[4:])),
		Code: jute.Code(binary.BigEndian.Uint32(b[12:])), Body: b[16:]}, nil
}

// Buffered reports whether a complete frame is buffered, so that Receive need not read.
func (c *Conn) Buffered() bool {
	have := c.w - c.r
	return have >= 4 && have-4 >= int(binary.BigEndian.Uint32(c.in[c.r:]))
}

// frame returns the body of the next frame, which is valid until the next call.
func (c *Conn) frame() ([]byte, error) {
	if err := c.fill(4); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(c.in[c.r:])
	if n > maxFrame {
		return nil, fmt.Errorf("frame too large (%d bytes)", n)
	}
	if err := c.fill(4 + int(n)); err != nil {
		return nil, err
	}
	b := c.in[c.r+4 : c.r+4+int(n)]
	c.r += 4 + int(n)
	return b, nil
}

// fill reads until at least n bytes are buffered.
func (c *Conn) fill(n int) error {
	if c.w-c.r >= n {
		return nil
	}
	c.w = copy(c.in, c.in[c.r:c.w])
	c.r = 0
	if n > len(c.in) {
		grown := make([]byte, n)
		copy(grown, c.in[:c.w])
		c.in = grown
	}
	m, err := io.ReadAtLeast(c.nc, c.in[c.w:], n-c.w)
	c.w += m
	return err
}

// Do sends one request and waits for its reply. It passes watch events that arrive first to event,
// which may be nil.
func (c *Conn) Do(op *jute.NodeOp, event func(jute.WatcherEvent)) (Reply, error) {
	xid := c.Queue(op)
	return c.await(xid, event)
}

func (c *Conn) await(xid int32, event func(jute.WatcherEvent)) (Reply, error) {
	if err := c.Flush(); err != nil {
		return Reply{}, err
	}
	for {
		r, err := c.Receive()
		switch {
		case err != nil:
			return Reply{}, err
		case r.Xid == jute.XidEvent:
			if event != nil {
				var e jute.WatcherEvent
				if err := e.Decode(jute.NewDecoder(r.Body)); err != nil {
					return Reply{}, err
				}
				event(e)
			}
		case r.Xid != xid:
			return Reply{}, fmt.Errorf("got a reply to request %d, want request %d", r.Xid, xid)
		default:
			return r, nil
		}
	}
}

// Sync waits until the server has applied every write that the cluster acknowledged before the
// call.
func (c *Conn) Sync(path string) error {
	c.queueBare(jute.OpSync, path)
	r, err := c.await(c.xid, nil)
	if err == nil && r.Code != jute.CodeOK {
		err = fmt.Errorf("sync: code %d", r.Code)
	}
	return err
}

// Ping sends a ping and waits for its reply. The session must have no watches, and no requests in
// flight.
func (c *Conn) Ping() error {
	h := jute.RequestHeader{Xid: jute.XidPing, Op: jute.OpPing}
	if _, err := c.nc.Write(zkclient.Frames(h.Append(nil))); err != nil {
		return err
	}
	b, err := c.frame()
	if err != nil {
		return err
	}
	r, err := parseReply(b)
	if err == nil && r.Code != jute.CodeOK {
		err = fmt.Errorf("ping: code %d", r.Code)
	}
	return err
}

// Identity returns the session's identity. Only the receiving goroutine may call it.
func (c *Conn) Identity() zkclient.Session { return c.id }

// SetTimeout sets a deadline of d from now for all reads and writes. Zero removes the deadline.
func (c *Conn) SetTimeout(d time.Duration) {
	var t time.Time
	if d > 0 {
		t = time.Now().Add(d)
	}
	// SetDeadline fails only on a closed connection, which the next read or write reports.
	_ = c.nc.SetDeadline(t)
}

// Close closes the session and the connection.
func (c *Conn) Close() error {
	c.queueBare(jute.OpCloseSession, "")
	_, err := c.await(c.xid, nil)
	if errors.Is(err, io.EOF) { // the server may disconnect before its reply is read
		err = nil
	}
	return errors.Join(err, c.nc.Close())
}

// Disconnect closes the connection and lets the session expire. Any goroutine may call it.
func (c *Conn) Disconnect() { c.nc.Close() }
