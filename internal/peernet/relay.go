package peernet

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/turns"
)

// A Relay forwards agents' streams to members without decrypting them, adding only a preamble.
// Members therefore authenticate each agent themselves, and the relay learns no secrets. With sizes
// in bytes, the preamble is:
//
//	relay   'V', number of relays so far (1), ID of each relay (8), then the agent's stream
//
// [Feeds] streams terminate at the relay. If the relay has certificates, everything after the first
// byte uses TLS:
//
//	dialer  'F'
//	relay   length (2), reason for the rejection; an empty reason accepts the agent
const (
	// maxHops is the maximum number of relays between an agent and its member.
	maxHops = 8
	idSize  = 8
	// upstreamTimeout limits the relay's attempt to connect upstream. It is short enough that the
	// agent receives ErrNoWayUp before its own dial times out.
	upstreamTimeout = MaxRoundTrip
	// halfCloseTimeout is how long one direction of a forwarded stream may continue after the other
	// has closed.
	halfCloseTimeout = 5 * time.Second
	// maxForwarded is the maximum number of streams that a relay forwards at the same time.
	maxForwarded = 10_000
	// idleBuffer and busyBuffer are the copy buffer sizes, per direction, of an idle and an active
	// stream.
	idleBuffer, busyBuffer = 1 << 10, 64 << 10
)

// certificateUnobtainable is the TLS alert with which a Relay responds to a handshake that it
// cannot forward.
const certificateUnobtainable tls.AlertError = 111

var noUpstreamAlert = []byte{0x15, 3, 3, 0, 2, 2, byte(certificateUnobtainable)}

var (
	// ErrNoWayUp indicates that the dialed relay has no connection to the cluster. Agents recognize
	// it by its text, which therefore must not change.
	ErrNoWayUp   = errors.New("the relay reaches no member now")
	errRelayLoop = errors.New("the relay chain contains a loop or is too long")
	errNotTLS    = errors.New("unencrypted connection to a relay that requires TLS")
)

const wantsTLSHere = "this relay accepts agents only over TLS: connect with a certificate from the cluster's CA, or with a token"

// RelayOptions configures a Relay. Up is required.
type RelayOptions struct {
	// Certificates holds the relay's own TLS credentials. If nil, the relay does not require TLS.
	Certificates *certs.Source
	// Turns limits the TLS handshakes. If nil, the relay has its own slots.
	Turns *turns.Node
	// Up opens a connection to the relay's upstream, which is a member or another relay.
	Up     func(context.Context) (net.Conn, error)
	Logger *slog.Logger
}

// Relay is the listener through which one agent serves other agents. It is safe for concurrent use.
type Relay struct {
	opts  RelayOptions
	l     net.Listener
	feeds *listener
	id    [idSize]byte
	slots chan struct{} // semaphore with one entry per forwarded stream
	busy  sync.Pool     // pool of *[]byte buffers for active streams
	ctx   context.Context
	stop  context.CancelFunc
	work  sync.WaitGroup

	tls     *turns.Acceptor // nil without RelayOptions.Certificates
	monitor certs.Monitor   // checks feed streams; members check the forwarded streams
}

// OpenRelay starts a relay that listens on addr. Port 0 selects a free port.
func OpenRelay(n Network, addr string, o RelayOptions) (*Relay, error) {
	l, err := n.Listen(addr)
	if err != nil {
		return nil, fmt.Errorf("listen for other agents on %s: %w", addr, err)
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	r := &Relay{
		opts: o, l: l, slots: make(chan struct{}, maxForwarded),
		tls: newAcceptor(o.Turns, o.Certificates), feeds: newListener(l.Addr()),
	}
	r.busy.New = func() any { return new(make([]byte, busyBuffer)) }
	rand.Read(r.id[:]) // never fails
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.work.Go(r.accept)
	if o.Certificates != nil {
		r.monitor.Own = o.Certificates
		r.work.Go(func() { r.monitor.Run(r.ctx.Done(), o.Logger) })
	}
	return r, nil
}

// Addr returns the bound address, including the port that the system selected.
func (r *Relay) Addr() net.Addr { return r.l.Addr() }

// Passed returns the number of connections that the relay is forwarding to members, which is one
// per connected agent.
func (r *Relay) Passed() int { return len(r.slots) }

// Feeds returns the listener for the connections on which agents subscribe to changes. The relay
// serves these from its own cache instead of forwarding them.
func (r *Relay) Feeds() net.Listener { return r.feeds }

// Close stops listening and closes all forwarded streams.
func (r *Relay) Close() error {
	r.stop()
	err := errors.Join(r.l.Close(), r.feeds.Close())
	r.work.Wait()
	return err
}

func (r *Relay) accept() {
	for {
		c, err := r.l.Accept()
		if err != nil {
			if r.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			r.opts.Logger.Warn("could not accept an agent's connection", "err", err)
			_ = retry.Sleep(r.ctx, 10*time.Millisecond) // it has probably run out of file descriptors
			continue
		}
		r.work.Go(func() {
			if err := r.serve(c); err != nil {
				r.opts.Logger.Debug("a relayed agent connection was closed",
					"from", c.RemoteAddr(), "err", err)
			}
		})
	}
}

// serve forwards an accepted stream upstream until it closes, or passes a feed stream to the Feeds
// listener.
func (r *Relay) serve(c net.Conn) error {
	stop := context.AfterFunc(r.ctx, func() { c.Close() })
	defer stop()
	err := c.SetDeadline(time.Now().Add(helloTimeout))
	var first Protocol
	if err == nil {
		first, err = firstByte(c)
	}
	if err == nil && first == Feeds {
		if err = r.admit(c); err == nil {
			return nil
		}
	}

	// An admitted feed stream belongs to the Feeds listener. All other streams end with this call.
	defer c.Close()
	if err != nil {
		return err
	}
	var way []byte
	if first == forwarded {
		if way, err = readHops(c); err == nil {
			first, err = firstByte(c)
		}
	}
	switch {
	case err != nil:
		return err
	case first != tlsHandshake && r.opts.Certificates != nil:
		refuse(c, encodeText(wantsTLSHere))
		return errNotTLS
	}

	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	default:
		return fmt.Errorf("the relay has reached its limit of %d forwarded agent connections", maxForwarded)
	}
	up, err := r.dialUpstream(way, first)
	if err != nil {
		if first == tlsHandshake {
			refuse(c, noUpstreamAlert)
		} else {
			refuse(c, encodeText(ErrNoWayUp.Error()))
		}
		return err
	}
	defer up.Close()
	stopUp := context.AfterFunc(r.ctx, func() { up.Close() })
	defer stopUp()

	if err := errors.Join(c.SetDeadline(time.Time{}), up.SetDeadline(time.Time{})); err != nil {
		return err
	}
	r.join(c, up)
	return nil
}

// dialUpstream connects to the next relay or member. It sends the IDs of the relays that the stream
// has passed, for loop detection, followed by the stream's first byte.
func (r *Relay) dialUpstream(way []byte, first Protocol) (net.Conn, error) {
	for id := range slices.Chunk(way, idSize) {
		if string(id) == string(r.id[:]) {
			return nil, errRelayLoop
		}
	}
	if way = append(way, r.id[:]...); len(way) > maxHops*idSize {
		return nil, errRelayLoop
	}
	ctx, cancel := context.WithTimeout(r.ctx, upstreamTimeout)
	defer cancel()
	up, err := r.opts.Up(ctx)
	if err != nil {
		return nil, err
	}
	head := append([]byte{byte(forwarded), byte(len(way) / idSize)}, way...)
	err = up.SetDeadline(time.Now().Add(helloTimeout))
	if err == nil {
		_, err = up.Write(append(head, byte(first)))
	}
	if err != nil {
		return nil, errors.Join(err, up.Close())
	}
	return up, nil
}

// readHops reads the rest of a relay preamble, and returns the concatenated IDs of the relays that
// the stream has passed.
func readHops(r io.Reader) ([]byte, error) {
	var n [1]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return nil, err
	}
	if n[0] > maxHops {
		return nil, errRelayLoop
	}
	way := make([]byte, int(n[0])*idSize)
	_, err := io.ReadFull(r, way)
	return way, err
}

// admit authenticates an agent that connects to subscribe to changes, and passes its connection to
// the Feeds listener. On error, the caller must close c.
func (r *Relay) admit(c net.Conn) error {
	stream, transport := c, c
	if r.opts.Certificates != nil {
		t, err := acceptTLS(r.tls, c)
		if err != nil {
			return err
		}
		if PeerCertificate(t) == nil {
			refuse(t, encodeText(msgNeedsAuth))
			return fmt.Errorf("%w: the peer presented no certificate", ErrCertificate)
		}
		t = t.monitored(&r.monitor, r.opts.Certificates)
		t.monitorExpiry(r.opts.Logger)
		stream, transport = t, t.NetConn()
	}
	_, err := stream.Write(encodeText(""))
	if err == nil {
		err = c.SetDeadline(time.Time{})
	}
	if err == nil && !r.feeds.offer(stream) {
		err = errors.New("this relay is not accepting change feed connections from agents")
	}
	if err != nil {
		r.monitor.Remove(transport)
	}
	return err
}

// join copies data in both directions until both sides have closed.
func (r *Relay) join(a, b net.Conn) {
	carry := func(to, from net.Conn) {
		err := r.carry(to, from)
		half, ok := to.(halfCloser)
		if err == nil && ok && half.CloseWrite() == nil &&
			to.SetReadDeadline(time.Now().Add(halfCloseTimeout)) == nil {
			return
		}
		a.Close()
		b.Close()
	}
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { carry(a, b) })
	carry(b, a)
}

// carry copies one direction of a stream until EOF. It uses a small buffer while the stream is
// idle, and a pooled large one while it is busy.
func (r *Relay) carry(to io.Writer, from io.Reader) error {
	idle := make([]byte, idleBuffer)
	var busy *[]byte // nil while the idle buffer is in use
	defer func() {
		if busy != nil {
			r.busy.Put(busy)
		}
	}()
	for {
		b := idle
		if busy != nil {
			b = *busy
		}
		n, err := from.Read(b)
		if n > 0 {
			if _, err := to.Write(b[:n]); err != nil {
				return err
			}
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case busy == nil && n == len(b):
			busy = r.busy.Get().(*[]byte)
		case busy != nil && n < len(b):
			r.busy.Put(busy)
			busy = nil
		}
	}
}

// DialRelay opens a [Feeds] stream to a relay. own holds the agent's certificate, and is nil if the
// relay does not use TLS. The relay's certificate must be valid for the host in addr. DialRelay
// returns a *Refusal, ErrCertificate or a network error.
func DialRelay(ctx context.Context, n Network, addr string, own *certs.Source) (net.Conn, error) {
	return NewDialer(n, Options{Certificates: own}).DialRelay(ctx, addr)
}

// DialRelay is like the package-level [DialRelay], but uses the Port's network and credentials.
func (p *Port) DialRelay(ctx context.Context, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	c, err := p.network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	stream := c
	err = withHandshakeTimeout(ctx, c, func() error {
		_, err := c.Write([]byte{byte(Feeds)})
		if err == nil && p.opts.Certificates != nil {
			stream, err = secure(c, p.opts.Certificates, host, HasPriority(ctx))
		}
		if err != nil {
			return err
		}
		return readAcceptance(stream)
	})
	if err != nil {
		return nil, fmt.Errorf("dial relay %s: %w", addr, errors.Join(err, c.Close()))
	}
	return stream, nil
}

// relayed marks an accepted stream that a relay has forwarded.
type relayed struct{ net.Conn }

// CloseWrite closes the sending side, if the underlying connection supports that.
func (c relayed) CloseWrite() error {
	if half, ok := c.Conn.(halfCloser); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Relayed reports whether an accepted stream was forwarded by a relay, in which case its remote
// address is the relay's.
func Relayed(c net.Conn) bool {
	for {
		if _, ok := c.(relayed); ok {
			return true
		}
		inner, ok := c.(wrapperConn)
		if !ok {
			return false
		}
		c = inner.NetConn()
	}
}
