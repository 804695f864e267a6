package peernet

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/ctxerr"
)

// ErrClientClosed is returned for calls on a closed Client.
var ErrClientClosed = errors.New("peer client is closed")

// Client multiplexes RPCs over one persistent connection, and reconnects on the next call if it
// breaks. It is safe for concurrent use.
type Client struct {
	// Lost, if not nil, is called when a connection is lost. It must be set before the first call,
	// and must not block.
	Lost func()

	dial func(context.Context) (net.Conn, error)
	ctx  context.Context
	stop context.CancelFunc
	work sync.WaitGroup

	received atomic.Int64  // see Received
	latest   atomic.Uint64 // ID of the most recent call; written under mu
	answered atomic.Uint64 // the highest ID of a call that has received a response
	stall    stallSample
	// conn is the latest connection. Close needs it without mu, which a blocked sender holds.
	conn atomic.Pointer[net.Conn]

	mu      sync.Mutex
	stream  *stream   // guarded by mu; nil while there is no connection
	dialing bool      // guarded by mu
	queued  []request // calls waiting for the connection, in order; guarded by mu
	closed  bool      // guarded by mu
}

type request struct {
	call   uint64
	method byte
	body   []byte
	done   func([]byte, error)
}

// stream is one connection of a Client, with its calls in flight.
type stream struct {
	c   net.Conn
	out *writer

	mu    sync.Mutex
	calls map[uint64]func([]byte, error) // callbacks by call ID; nil once closed; guarded by mu
	err   error                          // the reason why the connection closed; guarded by mu
}

// NewClient returns a client that connects at its first call.
func NewClient(dial func(context.Context) (net.Conn, error)) *Client {
	c := &Client{dial: dial}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

// Go starts a call without waiting for the response. Calls are sent in the order in which Go is
// called. done is called exactly once, with no locks held. It normally runs on another goroutine,
// but runs on the caller's if the client or the connection is already closed.
//
// A *RemoteError comes from the peer's handler. Any other error is a connection failure, after
// which it is unknown whether the call was handled.
func (c *Client) Go(method byte, body []byte, done func([]byte, error)) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		done(nil, ErrClientClosed)
		return
	}
	r := request{call: c.latest.Add(1), method: method, body: body, done: done}
	if s := c.stream; s != nil {
		// Send while holding mu, so that calls stay in order. If the writer's queue is full,
		// callers block here, which provides backpressure.
		ok := s.start(r)
		c.mu.Unlock()
		if !ok {
			done(nil, s.reason())
		}
		return
	}
	c.enqueue(r)
	c.mu.Unlock()
}

// enqueue adds r to the calls that wait for a connection, and starts to dial. Callers hold mu.
func (c *Client) enqueue(r request) {
	c.queued = append(c.queued, r)
	if !c.dialing {
		c.dialing = true
		c.work.Go(c.connect)
	}
}

// maxOneWayBacklog is the number of unsent bytes above which Send and Post drop their messages.
const maxOneWayBacklog = 64 << 10

// Send sends a one-way message, in order with the calls, without blocking. Delivery is best effort,
// so use it only for messages that a later one supersedes. The message is dropped if the connection
// fails or the peer is not reading. While disconnected, the client keeps only the latest message
// for each method.
func (c *Client) Send(method byte, body []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.stream; s != nil {
		s.post(method, body) // one-way messages are best effort
		return
	}
	if c.closed {
		return
	}
	c.queued = slices.DeleteFunc(c.queued, func(r request) bool { return r.call == oneWayCall && r.method == method })
	c.enqueue(request{call: oneWayCall, method: method, body: body, done: func([]byte, error) {}})
}

// Post sends a one-way message, in order with the calls, without blocking. If the client is
// disconnected or the peer is not reading, Post sends nothing and returns false. Otherwise the
// message can be lost only if the connection is lost, which Client.Lost reports.
func (c *Client) Post(method byte, body []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stream != nil && c.stream.post(method, body)
}

// post sends a one-way message, unless the peer is not reading or the stream is closed.
func (s *stream) post(method byte, body []byte) bool {
	return s.out.unsent() < maxOneWayBacklog &&
		s.out.send(frame{call: oneWayCall, method: method, body: body})
}

// Call makes a call and blocks until the response arrives or ctx is done.
func (c *Client) Call(ctx context.Context, method byte, body []byte) ([]byte, error) {
	type answer struct {
		body []byte
		err  error
	}
	ch := make(chan answer, 1)
	c.Go(method, body, func(b []byte, err error) { ch <- answer{b, err} })
	select {
	case a := <-ch:
		return a.body, a.err
	case <-ctx.Done():
		return nil, ctxerr.Of(ctx)
	}
}

// connect dials the peer and sends the queued calls. If the dial fails, it fails those calls.
func (c *Client) connect() {
	ctx, cancel := WithDialTimeout(c.ctx, MaxRoundTrip)
	conn, err := c.dial(ctx)
	cancel()
	if err == nil {
		c.conn.Store(&conn) // before the check of c.ctx, so that a concurrent Close cannot miss it
	}
	c.mu.Lock()
	queued := c.queued
	c.queued, c.dialing = nil, false
	if err == nil && c.ctx.Err() != nil {
		err = errors.Join(ErrClientClosed, conn.Close())
	}
	if err != nil {
		c.mu.Unlock()
		for _, r := range queued {
			r.done(nil, err)
		}
		return
	}
	s := &stream{c: conn, out: newWriter(conn), calls: make(map[uint64]func([]byte, error))}
	c.stream = s
	var failed []request
	for _, r := range queued {
		if !s.start(r) {
			failed = append(failed, r)
		}
	}
	c.work.Go(func() { c.receive(s) })
	c.mu.Unlock()
	for _, r := range failed {
		r.done(nil, s.reason())
	}
}

// start registers and sends a call. It returns false, without registering the call, if the stream
// is closed.
func (s *stream) start(r request) bool {
	s.mu.Lock()
	if s.calls == nil {
		s.mu.Unlock()
		return false
	}
	if r.call != oneWayCall {
		s.calls[r.call] = r.done
	}
	s.mu.Unlock()
	// If the send fails, the connection closes, and Client.lost then fails the call.
	s.out.send(frame{call: r.call, method: r.method, body: r.body})
	return true
}

func (s *stream) reason() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

func (c *Client) receive(s *stream) {
	in := bufio.NewReaderSize(countingReader{s.c, &c.received}, 64<<10)
	for {
		f, err := readFrame(in)
		if err != nil {
			c.lost(s, fmt.Errorf("connection to %v is lost: %w", s.c.RemoteAddr(), err))
			return
		}
		if f.call > c.answered.Load() {
			c.answered.Store(f.call)
		}
		s.mu.Lock()
		done := s.calls[f.call]
		delete(s.calls, f.call)
		s.mu.Unlock()
		switch {
		case done == nil:
		case f.method == replyOK:
			done(f.body, nil)
		default:
			done(nil, f.remoteError())
		}
	}
}

// lost closes a broken stream and fails its calls in flight. The next call reconnects.
func (c *Client) lost(s *stream, err error) {
	s.c.Close()
	c.mu.Lock()
	if c.stream == s {
		c.stream = nil
	}
	c.mu.Unlock()
	s.mu.Lock()
	calls := s.calls
	s.calls, s.err = nil, err
	s.mu.Unlock()
	s.out.close()
	for _, done := range calls {
		done(nil, err)
	}
	if c.Lost != nil {
		c.Lost()
	}
}

// Close closes the connection, fails all pending calls, and waits for the client's goroutines to
// exit.
func (c *Client) Close() error {
	c.stop()
	if conn := c.conn.Load(); conn != nil {
		(*conn).Close()
	}
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.work.Wait()
	return nil
}
