package server

import (
	"bufio"
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/internal/turns"
)

const (
	// handshakeTimeout bounds the wait for a connection's first byte, and for its TLS handshake.
	handshakeTimeout = 5 * time.Second
	// handshakeByte is the first byte of every TLS connection. No HTTP request starts with it.
	handshakeByte = 0x16
	// acceptRetryDelay is the delay after a failed Accept.
	acceptRetryDelay = 50 * time.Millisecond
	// maxSlotWait is how long the listener waits for a slot before it closes new connections.
	maxSlotWait = time.Second
	// maxUnsent is how much of a response the kernel queues beyond what the client has room for. It
	// exceeds delivery.SmallResponse, so that a response that keeps its slot does not block.
	maxUnsent = 128 << 10
)

// adminListener accepts plain HTTP and, if it has certificates, TLS on the same port. The first
// byte of a connection selects the protocol. It owns its Listener.
//
// Each connection needs a slot, until it closes or becomes one of the waiters. While no slot is
// free, new connections queue in the kernel. Closing them instead would refuse probes and renewals
// whenever thousands of pollers connect together. However, if no slot becomes free for maxSlotWait,
// the listener closes new connections until one does. Otherwise a queue of silent connections would
// delay every later one by their timeouts, and clients would not fail over.
type adminListener struct {
	net.Listener
	config *tls.Config                    // nil if TLS is disabled
	tls    atomic.Pointer[turns.Acceptor] // see useTurns

	monitor  *certs.Monitor
	log      *slog.Logger
	accepted chan net.Conn
	slots    chan struct{} // semaphore that limits the open connections, apart from waiters
	ctx      context.Context
	cancel   context.CancelFunc // called by Close
	work     sync.WaitGroup

	mu   sync.Mutex
	idle list.List // the idle *limitedConn with a place, oldest first; guarded by mu
}

func newAdminListener(
	l net.Listener, config *tls.Config, monitor *certs.Monitor, maxConns int, log *slog.Logger,
) *adminListener {
	a := &adminListener{
		Listener: l, config: config, monitor: monitor, log: log, accepted: make(chan net.Conn),
		slots: make(chan struct{}, maxConns),
	}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	if err := netlisten.LimitUnsent(l, maxUnsent); err != nil {
		log.Debug("failed to limit the send buffers of the admin listener", "err", err)
	}
	a.useTurns(turns.NewNode())
	a.work.Go(a.run)
	if config != nil {
		a.work.Go(func() { a.monitor.Run(a.ctx.Done(), log) })
	}
	return a
}

// useTurns makes later TLS handshakes take their turns from node. The listener starts before the
// server's node is open, and has its own slots until then.
func (a *adminListener) useTurns(node *turns.Node) {
	if a.config != nil {
		a.tls.Store(node.NewAcceptor(a.config))
	}
}

func (a *adminListener) run() {
	warning := rate.Sometimes{Interval: time.Minute}
	wait := maxSlotWait
	for a.ctx.Err() == nil {
		tcp, err := a.Listener.Accept()
		if err != nil { // closed, or out of file descriptors
			_ = retry.Sleep(a.ctx, acceptRetryDelay) // the loop checks the context
			continue
		}
		if a.takeSlot(wait) {
			wait = maxSlotWait
			c := &limitedConn{TCPConn: tcp.(*net.TCPConn), listener: a}
			a.work.Go(func() { a.detectProtocol(c) })
			continue
		}

		wait = 0
		if a.ctx.Err() == nil {
			warning.Do(func() {
				a.log.Warn("closing new connections because the admin listener is full: spread the HTTP clients over more members or agents",
					"limit", cap(a.slots))
			})
		}
		tcp.Close()
	}
}

// takeSlot takes a slot, unless none becomes free within wait, or the listener is closed.
func (a *adminListener) takeSlot(wait time.Duration) bool {
	select {
	case a.slots <- struct{}{}: // first, so that a free slot wins even if wait is zero
		return true
	default:
	}
	select {
	case a.slots <- struct{}{}:
		return true
	case <-a.ctx.Done():
	case <-time.After(wait):
	}
	return false
}

// connKey is the context key of a request's *limitedConn.
type connKey struct{}

// withConn implements http.Server.ConnContext.
func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, unwrapConn(conn))
}

// connOf returns the connection of a request, or nil in an application's own HTTP server.
func connOf(r *http.Request) *limitedConn {
	c, _ := r.Context().Value(connKey{}).(*limitedConn)
	return c
}

// unwrapConn returns the limitedConn below a connection that Accept has returned.
func unwrapConn(conn net.Conn) *limitedConn {
	if outer, ok := conn.(interface{ NetConn() net.Conn }); ok {
		return unwrapConn(outer.NetConn())
	}
	c, _ := conn.(*limitedConn)
	return c
}

// trackIdle implements http.Server.ConnState.
func (a *adminListener) trackIdle(conn net.Conn, state http.ConnState) {
	c := unwrapConn(conn)
	if !c.hasPlace() {
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if state == http.StateIdle {
		c.idleEntry = a.idle.PushBack(c)
	} else if c.idleEntry != nil {
		a.idle.Remove(c.idleEntry) // does nothing if it has already been removed
	}
}

// closeIdle frees the place of the connection that has been idle longest, and reports whether there
// was one.
func (a *adminListener) closeIdle() bool {
	var c *limitedConn
	a.mu.Lock()
	if e := a.idle.Front(); e != nil {
		c, _ = a.idle.Remove(e).(*limitedConn)
	}
	a.mu.Unlock()
	if c != nil {
		c.Close()
	}
	return c != nil
}

// limitKeepAlive closes a connection without a place after its response, if such connections used
// more than three eighths of the slots when its request arrived. That bounds the idle connections.
// Waiters take at most half of the slots, so an eighth remains for probes and commands.
//
// The response announces the close, because closing an idle connection can fail a client's request.
func (a *adminListener) limitKeepAlive(next http.Handler, waiting *waiters) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		crowded := len(a.slots)-int(waiting.inSlots.Load()) > cap(a.slots)*3/8
		if crowded && !connOf(r).hasPlace() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// detectProtocol determines whether a connection uses TLS and passes it to Accept.
func (a *adminListener) detectProtocol(tcp *limitedConn) {
	defer context.AfterFunc(a.ctx, func() { tcp.Close() })()
	var c net.Conn = tcp
	if a.config != nil {
		r := bufio.NewReaderSize(tcp, 16)
		if tcp.SetReadDeadline(time.Now().Add(handshakeTimeout)) != nil {
			tcp.Close()
			return
		}
		first, err := r.Peek(1)
		if err != nil || tcp.SetReadDeadline(time.Time{}) != nil {
			tcp.Close()
			return
		}
		c = &peekedConn{tcp, r}
		if first[0] == handshakeByte {
			if c, err = a.handshake(c, tcp); err != nil {
				tcp.Close()
				return
			}
		}
	}
	select {
	case a.accepted <- c:
	case <-a.ctx.Done():
	}
}

// handshake starts TLS on c and monitors the client certificate for revocation and expiry. After a
// failed handshake, the result returns the error to the HTTP server, which logs it and closes tcp.
// handshake itself fails only if it gets no turn, or if tcp is closed.
func (a *adminListener) handshake(c net.Conn, tcp *limitedConn) (*tls.Conn, error) {
	if err := tcp.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	t, err := a.tls.Load().Handshake(a.ctx, c)
	if errors.Is(err, turns.ErrBusy) {
		return nil, err
	}
	if err == nil && a.config.VerifyConnection != nil {
		state := t.ConnectionState()
		a.monitor.Add(tcp, func() error { return a.config.VerifyConnection(state) })
		a.monitor.AddClient(tcp, tcp.RemoteAddr().String(), state.VerifiedChains, a.log)
	}
	return t, tcp.SetDeadline(time.Time{})
}

// Accept returns the next connection, which is a *tls.Conn for TLS, or net.ErrClosed.
func (a *adminListener) Accept() (net.Conn, error) {
	select {
	case c := <-a.accepted:
		return c, nil
	case <-a.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (a *adminListener) Close() error {
	a.cancel()
	return a.Listener.Close()
}

// wait waits for the goroutines of a closed listener.
func (a *adminListener) wait() { a.work.Wait() }

// limitedConn is a connection that holds either a slot of its listener or a place with a
// descriptor, until it is closed. With a place that has no descriptor, it keeps its slot.
type limitedConn struct {
	*net.TCPConn
	listener  *adminListener
	idleEntry *list.Element // its latest entry in listener.idle; guarded by listener.mu

	mu      sync.Mutex
	waiters *waiters // set with place; guarded by mu
	place   *place   // nil before its first waiting request; guarded by mu
	closed  bool     // guarded by mu
}

// takePlace takes a place for the connection, unless it already has one.
func (c *limitedConn) takePlace(w *waiters, r *http.Request) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		return net.ErrClosed
	case c.place != nil:
		return nil
	}
	p, err := w.acquire(r)
	for err != nil && c.listener.closeIdle() { // locks only connections that already have a place
		p, err = w.acquire(r)
	}
	if err != nil {
		return err
	}
	c.waiters, c.place = w, p
	if p.hasDescriptor {
		<-c.listener.slots
	}
	return nil
}

func (c *limitedConn) hasPlace() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.place != nil
}

func (c *limitedConn) Close() error {
	err := c.TCPConn.Close()
	c.listener.monitor.Remove(c)

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return err
	}
	c.closed = true
	if c.place != nil {
		c.waiters.release(c.place)
	}
	if c.place == nil || !c.place.hasDescriptor {
		<-c.listener.slots
	}
	return err
}

// peekedConn is a connection whose first bytes are buffered in r.
type peekedConn struct {
	*limitedConn
	r *bufio.Reader
}

func (p *peekedConn) Read(b []byte) (int, error) { return p.r.Read(b) }

// NetConn returns the underlying connection.
func (p *peekedConn) NetConn() net.Conn { return p.limitedConn }
