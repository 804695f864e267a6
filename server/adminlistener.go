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
	// firstByte is for how long a connection may say nothing.
	firstByte = 5 * time.Second
	// handshakeByte begins each TLS connection, and no HTTP request.
	handshakeByte = 0x16
	// acceptAgain is the pause after a connection could not be accepted.
	acceptAgain = 50 * time.Millisecond
)

// adminListener takes plain HTTP and, if it has certificates, TLS on one port: the first byte of a
// connection decides. It owns its Listener. Connections beyond its slots are closed at once.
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
		if err != nil { // it is closed, or there are no descriptors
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

// begin hands a connection over as what its first byte says.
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

// Accept returns the next connection, a *tls.Conn if it is one of TLS. Errors: net.ErrClosed.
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

// wait returns when nothing of a closed listener runs any more.
func (a *adminListener) wait() { a.work.Wait() }

// slotted gives its slot back when it is closed.
type slotted struct {
	*net.TCPConn
	free func()
}

func (s *slotted) Close() error {
	defer s.free()
	return s.TCPConn.Close()
}

// peeked is a connection whose first bytes are in a reader already.
type peeked struct {
	*slotted
	r *bufio.Reader
}

func (p *peeked) Read(b []byte) (int, error) { return p.r.Read(b) }
