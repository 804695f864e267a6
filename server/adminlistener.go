package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/retry"
)

const (
	// firstByte bounds the wait for a connection's first byte, and for its TLS handshake.
	firstByte = 5 * time.Second
	// handshakeByte begins each TLS connection, and no HTTP request.
	handshakeByte = 0x16
	// acceptAgain is the delay after a failed Accept.
	acceptAgain = 50 * time.Millisecond
)

// adminListener accepts plain HTTP and, if it has certificates, TLS on the same port. The first
// byte of a connection selects the protocol. It owns its Listener, and immediately closes
// connections above its limit.
type adminListener struct {
	net.Listener
	config *tls.Config // nil: no TLS

	monitor  certs.Monitor
	accepted chan net.Conn
	slots    chan struct{} // one for each open connection
	ctx      context.Context
	cancel   context.CancelFunc // called by Close
	work     sync.WaitGroup
}

func newAdminListener(
	l net.Listener, config *tls.Config, most int, log *slog.Logger,
) *adminListener {
	a := &adminListener{
		Listener: l, config: config, accepted: make(chan net.Conn),
		slots: make(chan struct{}, most),
	}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	a.work.Go(a.run)
	if config != nil {
		a.work.Go(func() { a.monitor.Run(a.ctx.Done(), log) })
	}
	return a
}

func (a *adminListener) run() {
	for a.ctx.Err() == nil {
		c, err := a.Listener.Accept()
		if err != nil { // closed, or out of file descriptors
			_ = retry.Sleep(a.ctx, acceptAgain) // the loop checks the context
			continue
		}
		select {
		case a.slots <- struct{}{}:
			c := &slotted{TCPConn: c.(*net.TCPConn)}
			c.free = sync.OnceFunc(func() {
				a.monitor.Remove(c)
				<-a.slots
			})
			a.work.Go(func() { a.begin(c) })
		default:
			c.Close()
		}
	}
}

// begin detects the protocol of a connection and passes it to Accept.
func (a *adminListener) begin(tcp *slotted) {
	defer context.AfterFunc(a.ctx, func() { tcp.Close() })()
	var c net.Conn = tcp
	if a.config != nil {
		r := bufio.NewReaderSize(tcp, 16)
		if tcp.SetReadDeadline(time.Now().Add(firstByte)) != nil {
			tcp.Close()
			return
		}
		first, err := r.Peek(1)
		if err != nil || tcp.SetReadDeadline(time.Time{}) != nil {
			tcp.Close()
			return
		}
		c = &peeked{tcp, r}
		if first[0] == handshakeByte {
			c = a.handshake(c, tcp)
		}
	}
	select {
	case a.accepted <- c:
	case <-a.ctx.Done():
	}
}

// handshake starts TLS on c and monitors the client certificate for revocation. After a failed
// handshake, the result returns the error to the HTTP server, which logs it and closes tcp.
func (a *adminListener) handshake(c net.Conn, tcp *slotted) *tls.Conn {
	ctx, cancel := context.WithTimeout(a.ctx, firstByte)
	defer cancel()
	t := tls.Server(c, a.config)
	if t.HandshakeContext(ctx) == nil && a.config.VerifyConnection != nil {
		state := t.ConnectionState()
		a.monitor.Add(tcp, func() error { return a.config.VerifyConnection(state) })
	}
	return t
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

// slotted is a connection that releases its slot when it is closed.
type slotted struct {
	*net.TCPConn
	free func()
}

func (s *slotted) Close() error {
	defer s.free()
	return s.TCPConn.Close()
}

// peeked is a connection whose first bytes are buffered in r.
type peeked struct {
	*slotted
	r *bufio.Reader
}

func (p *peeked) Read(b []byte) (int, error) { return p.r.Read(b) }
