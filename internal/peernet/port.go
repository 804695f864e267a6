package peernet

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/certs"
)

// backlog bounds the streams of one protocol that wait to be accepted.
const backlog = 128

// Options of a Port.
type Options struct {
	// Certificates put every stream inside TLS, both ways; nil: all are plain. Packets are not
	// their matter.
	Certificates *certs.Source
	// Mixed also takes plain streams, and opens them to members without certificates, while a
	// cluster gets its first ones.
	Mixed bool
	// Keys make every stream begin with a handshake, both ways: who has none of them gets no
	// stream. Packets are not their matter. Empty: none.
	Keys Keys
	// AgentByToken, if set, tells the name of the agent that has a token. Tokens are taken inside
	// TLS, and checked again every second while the stream is open.
	AgentByToken func(token string) (name string, ok bool)
	// Only are the protocols that are taken; empty: all.
	Only []Protocol
	// Verifier checks the peers of streams between members. If nil, the Port does not support the
	// identity handshake, and peers are not verified.
	Verifier Verifier
	Logger   *slog.Logger
}

// Port is one address, for streams and packets; or none, and only opens streams.
type Port struct {
	network Network
	opts    Options
	log     *slog.Logger
	tcp     net.Listener
	udp     net.PacketConn
	done    chan struct{} // closed by Close

	monitor  certs.Monitor
	verified verifiedConns
	legacy   errorCache[string] // addresses that lack the identity handshake
	rejected errorCache[target] // dials that recently failed verification

	mu        sync.Mutex
	listeners map[Protocol]*listener   // guarded by mu
	hellos    map[net.Conn]struct{}    // guarded by mu; accepted, protocol not yet known
	closed    bool                     // guarded by mu
	warned    map[warningKey]time.Time // guarded by mu; when a kind of warning was last told

	work sync.WaitGroup
}

// Open listens on addr, for streams and packets alike; port 0 takes a free one. Errors name the
// address; see ErrAddrInUse of the system.
func Open(n Network, addr string, o Options) (*Port, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	tcp, udp, err := listen(n, addr)
	if err != nil {
		if errors.Is(err, syscall.EADDRINUSE) {
			return nil, fmt.Errorf("member address %s is in use by another process: stop it, or "+
				"choose another address: %w", addr, err)
		}
		return nil, fmt.Errorf("listen for other members on %s: %w", addr, err)
	}
	p := &Port{network: n, opts: o, log: o.Logger, tcp: tcp, udp: udp,
		listeners: make(map[Protocol]*listener), hellos: make(map[net.Conn]struct{}),
		warned: make(map[warningKey]time.Time), done: make(chan struct{})}
	p.work.Go(p.accept)
	if o.Certificates != nil {
		p.work.Go(func() { p.monitor.Run(p.done, p.log) })
	}
	return p, nil
}

// NewDialer returns a Port that only opens streams: it has no address, and nothing to close.
func NewDialer(n Network, o Options) *Port {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Port{network: n, opts: o, log: o.Logger}
}

// Certificates returns Options.Certificates.
func (p *Port) Certificates() *certs.Source { return p.opts.Certificates }

// listen finds one port that is free for both; a chosen one is tried once.
func listen(n Network, addr string) (net.Listener, net.PacketConn, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, nil, err
	}
	for try := 0; ; try++ {
		tcp, err := n.Listen(addr)
		if err != nil {
			return nil, nil, err
		}
		udp, err := n.ListenPacket(tcp.Addr().String())
		if err == nil {
			return tcp, udp, nil
		}
		err = errors.Join(err, tcp.Close())
		if port != "0" || try == 10 {
			return nil, nil, err
		}
	}
}

// Addr is the address that was really taken.
func (p *Port) Addr() net.Addr { return p.tcp.Addr() }

// Packets is the packet side. The Port owns it: Close closes it.
func (p *Port) Packets() net.PacketConn { return p.udp }

// Listener gives the streams of one protocol, also those that came before the call. It is closed
// with the Port, or by itself.
func (p *Port) Listener(proto Protocol) net.Listener {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.listener(proto)
	return l
}

// listener is the live listener of a protocol. Callers hold mu.
func (p *Port) listener(proto Protocol) *listener {
	l := p.listeners[proto]
	if l == nil || (l.isClosed() && !p.closed) {
		l = &listener{addr: p.tcp.Addr(), streams: make(chan net.Conn, backlog), done: make(chan struct{})}
		p.listeners[proto] = l
		if p.closed {
			l.Close()
		}
	}
	return l
}

func (p *Port) accept() {
	for {
		c, err := p.tcp.Accept()
		if err != nil {
			p.mu.Lock()
			closed := p.closed
			p.mu.Unlock()
			if closed || errors.Is(err, net.ErrClosed) {
				return
			}
			p.log.Warn("could not accept a member's connection", "err", err)
			time.Sleep(10 * time.Millisecond) //nolint:forbidigo // out of files, most likely
			continue
		}
		p.mu.Lock()
		if p.closed {
			p.mu.Unlock()
			c.Close()
			return
		}
		p.hellos[c] = struct{}{}
		p.mu.Unlock()
		p.work.Go(func() { p.greet(c) })
	}
}

// greet finds the protocol of a stream and hands it over.
func (p *Port) greet(c net.Conn) {
	stream, proto, err := p.hello(c)
	p.mu.Lock()
	delete(p.hellos, c)
	if err == nil && p.closed {
		err = net.ErrClosed
	}
	var l *listener
	if err == nil {
		l = p.listener(proto)
	}
	p.mu.Unlock()
	if err == nil && !l.offer(stream) {
		err = fmt.Errorf("no listener is accepting protocol %v", proto)
	}
	if err != nil {
		p.warn(c.RemoteAddr().String(), err)
		p.log.Debug("rejected a peer connection", "from", c.RemoteAddr(), "err", err)
		if stream != nil {
			stream.Close()
		}
		c.Close()
	}
}

// Close stops listening and closes what nobody has accepted; accepted streams belong to who
// accepted them.
func (p *Port) Close() error {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil
	}
	p.closed = true
	close(p.done)
	for _, l := range p.listeners {
		l.Close()
	}
	for c := range p.hellos {
		c.Close()
	}
	p.mu.Unlock()
	err := errors.Join(p.tcp.Close(), p.udp.Close())
	p.work.Wait()
	return err
}

type listener struct {
	addr    net.Addr
	streams chan net.Conn
	done    chan struct{}
	once    sync.Once

	mu sync.Mutex // orders offers before the drain at Close
}

func (l *listener) offer(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed() {
		return false
	}
	select {
	case l.streams <- c:
		return true
	default:
		return false
	}
}

func (l *listener) isClosed() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.done:
		return nil, net.ErrClosed
	default:
	}
	select {
	case c := <-l.streams:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() {
		l.mu.Lock()
		close(l.done)
		l.mu.Unlock()
		for {
			select {
			case c := <-l.streams:
				c.Close()
			default:
				return
			}
		}
	})
	return nil
}

func (l *listener) Addr() net.Addr { return l.addr }
