package peernet

import (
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
)

// A Relay stands between agents and members. What agents say to members it passes on unopened, with
// a preamble. So members find out themselves who an agent is, and a relay learns no secrets.
// Numbers are bytes:
//
//	relay   'V', number of relays on the way 1, the id of each 8, then all that the agent says
//
// Streams of [Feeds] end at the relay. They are plain where it has no certificates, else the rest
// is inside TLS:
//
//	dialer  'F'
//	relay   length 2, text: why it is refused; nothing: it is accepted
const (
	// maxWay bounds the relays between an agent and its member.
	maxWay = 8
	idSize = 8
	// upTimeout bounds how long an agent waits for the relay's way up. It hears that there is none
	// before it loses patience itself.
	upTimeout = time.Second
	// farewell is how long one side of a stream may go on when the other has ended.
	farewell = 5 * time.Second
	// maxPassed bounds the streams that a relay passes on.
	maxPassed = 10_000
	// idleBuffer is what a stream takes that is idle, one way; busyBuffer, one that is not.
	idleBuffer, busyBuffer = 1 << 10, 64 << 10
)

// A Relay answers a TLS handshake with this alert if it can't pass it on.
const certificateUnobtainable tls.AlertError = 111

var noWayUp = []byte{0x15, 3, 3, 0, 2, 2, byte(certificateUnobtainable)}

var (
	// ErrNoWayUp: the relay that was dialled has no connection to the cluster.
	ErrNoWayUp = errors.New("the relay reaches no member now")
	errWay     = errors.New("the relay chain contains a loop or is too long")
	errNotTLS  = errors.New("unencrypted connection to a relay that requires TLS")
)

const wantsTLSHere = "this relay accepts agents only over TLS: connect with a certificate from " +
	"the cluster's CA, or with a token"

// RelayOptions are those of a Relay. Up is required.
type RelayOptions struct {
	// Certificates are the relay's own; nil: all streams are plain.
	Certificates *certs.Source
	// Up connects to where the relay itself is served: a member, or another relay.
	Up     func(context.Context) (net.Conn, error)
	Logger *slog.Logger
}

// Relay is an address where agents are served by one of them. Its methods may be called
// concurrently.
type Relay struct {
	opts  RelayOptions
	l     net.Listener
	feeds *listener
	id    [idSize]byte
	slots chan struct{} // one for each stream that is passed on
	busy  sync.Pool     // of *[]byte
	ctx   context.Context
	stop  context.CancelFunc
	work  sync.WaitGroup

	monitor certs.Monitor // of feed streams; members monitor forwarded streams
}

// OpenRelay listens on addr; port 0 takes a free one.
func OpenRelay(n Network, addr string, o RelayOptions) (*Relay, error) {
	l, err := n.Listen(addr)
	if err != nil {
		return nil, fmt.Errorf("listen for other agents on %s: %w", addr, err)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	r := &Relay{
		opts: o, l: l, slots: make(chan struct{}, maxPassed),
		feeds: &listener{addr: l.Addr(), streams: make(chan net.Conn, backlog),
			done: make(chan struct{})},
	}
	r.busy.New = func() any {
		b := make([]byte, busyBuffer)
		return &b
	}
	if _, err := rand.Read(r.id[:]); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.work.Go(r.accept)
	if o.Certificates != nil {
		r.work.Go(func() { r.monitor.Run(r.ctx.Done(), o.Logger) })
	}
	return r, nil
}

// Addr is the address that was really taken.
func (r *Relay) Addr() net.Addr { return r.l.Addr() }

// Passed is the number of streams that are passed on: one for each agent.
func (r *Relay) Passed() int { return len(r.slots) }

// Feeds gives the streams that end here.
func (r *Relay) Feeds() net.Listener { return r.feeds }

// Close ends all streams that are passed on, and stops listening.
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
			select { // out of files, most likely
			case <-time.After(10 * time.Millisecond):
			case <-r.ctx.Done():
			}
			continue
		}
		r.work.Go(func() {
			if err := r.serve(c); err != nil {
				r.opts.Logger.Debug("a relayed agent connection was closed",
					"from", c.RemoteAddr(), "err",
					err)
			}
		})
	}
}

// serve passes a stream on until it ends, or hands it over to Feeds.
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
	defer c.Close()
	if err != nil {
		return err
	}
	var way []byte
	if first == passedOn {
		if way, err = readWay(c); err == nil {
			first, err = firstByte(c)
		}
	}
	switch {
	case err != nil:
		return err
	case first != tlsHandshake && r.opts.Certificates != nil:
		refuse(c, answer(wantsTLSHere))
		return errNotTLS
	}
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	default:
		return fmt.Errorf("relay stream limit reached (%d)", maxPassed)
	}
	up, err := r.up(way, first)
	if err != nil {
		if first == tlsHandshake {
			refuse(c, noWayUp)
		} else {
			refuse(c, answer(ErrNoWayUp.Error()))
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

// up opens the way up for a stream that has come that way, and began with first.
func (r *Relay) up(way []byte, first Protocol) (net.Conn, error) {
	for id := range slices.Chunk(way, idSize) {
		if string(id) == string(r.id[:]) {
			return nil, errWay
		}
	}
	if way = append(way, r.id[:]...); len(way) > maxWay*idSize {
		return nil, errWay
	}
	ctx, cancel := context.WithTimeout(r.ctx, upTimeout)
	defer cancel()
	up, err := r.opts.Up(ctx)
	if err != nil {
		return nil, err
	}
	head := append([]byte{byte(passedOn), byte(len(way) / idSize)}, way...)
	err = up.SetDeadline(time.Now().Add(helloTimeout))
	if err == nil {
		_, err = up.Write(append(head, byte(first)))
	}
	if err != nil {
		return nil, errors.Join(err, up.Close())
	}
	return up, nil
}

// readWay reads the rest of a preamble: the ids of the relays on the way.
func readWay(r io.Reader) ([]byte, error) {
	var n [1]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return nil, err
	}
	if n[0] > maxWay {
		return nil, errWay
	}
	way := make([]byte, int(n[0])*idSize)
	_, err := io.ReadFull(r, way)
	return way, err
}

// admit hands a stream of Feeds over, if the agent shows who it is. Error: it is still the
// caller's.
func (r *Relay) admit(c net.Conn) error {
	stream := c
	if r.opts.Certificates != nil {
		t := secured{Conn: tls.Server(c, r.opts.Certificates.Server())}
		if err := t.Handshake(); err != nil {
			return certs.Explain(err)
		}
		if PeerCertificate(t) == nil {
			refuse(t, answer(wantsProof))
			return fmt.Errorf("%w: the peer presented no certificate", ErrCertificate)
		}
		stream = t.monitored(&r.monitor, r.opts.Certificates)
	}
	_, err := stream.Write(answer(""))
	if err == nil {
		err = c.SetDeadline(time.Time{})
	}
	if err == nil && !r.feeds.offer(stream) {
		err = errors.New("this relay is not accepting feed connections")
	}
	if err != nil {
		r.monitor.Remove(c)
	}
	return err
}

// join carries bytes both ways until both sides have ended.
func (r *Relay) join(a, b net.Conn) {
	carry := func(to, from net.Conn) {
		err := r.carry(to, from)
		half, ok := to.(interface{ CloseWrite() error })
		if err == nil && ok && half.CloseWrite() == nil &&
			to.SetReadDeadline(time.Now().Add(farewell)) == nil {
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

// carry copies until the end of from. While nothing comes, it has a small buffer.
func (r *Relay) carry(to io.Writer, from io.Reader) error {
	idle := make([]byte, idleBuffer)
	var busy *[]byte // nil: idle is in use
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

// DialRelay opens a stream of [Feeds] to a relay. own has the agent's certificate; nil is for
// relays without TLS. The relay's certificate has to be good for the host in addr. Errors:
// *Refusal; ErrCertificate; the network's.
func DialRelay(ctx context.Context, n Network, addr string, own *certs.Source) (net.Conn, error) {
	return NewDialer(n, Options{Certificates: own}).DialRelay(ctx, addr)
}

// DialRelay is the function of that name, with what the Port shows.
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
	err = within(ctx, c, func() error {
		_, err := c.Write([]byte{byte(Feeds)})
		if err == nil && p.opts.Certificates != nil {
			stream, err = secure(c, p.opts.Certificates, host)
		}
		if err != nil {
			return err
		}
		return accepted(stream)
	})
	if err != nil {
		return nil, fmt.Errorf("dial relay %s: %w", addr, errors.Join(err, c.Close()))
	}
	return stream, nil
}

// relayed is an accepted stream that a relay has passed on.
type relayed struct{ net.Conn }

// CloseWrite is that of the connection, if it can.
func (c relayed) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Relayed tells whether an accepted stream has come by way of a relay: its remote address is that
// of the relay.
func Relayed(c net.Conn) bool {
	for {
		if _, ok := c.(relayed); ok {
			return true
		}
		inner, ok := c.(interface{ NetConn() net.Conn })
		if !ok {
			return false
		}
		c = inner.NetConn()
	}
}
