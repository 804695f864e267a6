package eventual

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/strata-coord/strata/internal/peernet"
)

// transport implements memberlist's transport on the member's shared peer port.
type transport struct {
	port     *peernet.Port
	gossiped string // this member's IP:PORT
	resolved bool   // gossiped stands for a host name
	// route returns the address at which to reach a destination; see gossip.route.
	route func(memberlist.Address) (string, bool)

	streams  net.Listener
	packetCh chan *memberlist.Packet
	streamCh chan net.Conn
	conns    peernet.Conns
	done     chan struct{}
	ctx      context.Context // canceled to abort dials in progress
	cancel   context.CancelFunc
	once     sync.Once
	work     sync.WaitGroup
	udp      udpWatch

	mu sync.RWMutex
	// blocked holds the addresses of foreign or excluded members. Packets to and from them are
	// dropped. Streams are verified separately by Config.Port. Guarded by mu.
	blocked map[string]bool
}

// maxBlocked is the maximum number of blocked addresses. When it is reached, the set is cleared and
// rebuilt as addresses are rejected again.
const maxBlocked = 1024

func newTransport(port *peernet.Port, gossiped string) *transport {
	t := &transport{port: port, gossiped: gossiped, streams: port.Listener(peernet.Gossip),
		route:    func(to memberlist.Address) (string, bool) { return to.Addr, true },
		packetCh: make(chan *memberlist.Packet, 1024), streamCh: make(chan net.Conn), done: make(chan struct{}),
		blocked: make(map[string]bool)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// start begins to deliver incoming packets and streams. It must be called after memberlist.Create,
// which listens before it records the local member. An announcement from this member's previous run
// could otherwise take the place of that record, and memberlist would consider itself dead.
func (t *transport) start() {
	t.work.Go(t.readPackets)
	t.work.Go(t.acceptStreams)
}

// setBlocked blocks or unblocks gossip packets to and from addr.
func (t *transport) setBlocked(addr string, blocked bool) {
	if t.isBlocked(addr) == blocked {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.blocked) >= maxBlocked {
		clear(t.blocked)
	}
	t.blocked[addr] = true
	if !blocked {
		delete(t.blocked, addr)
	}
}

func (t *transport) isBlocked(addr string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.blocked[addr]
}

func (t *transport) readPackets() {
	buf := make([]byte, 64<<10)
	for {
		n, from, err := t.port.Packets().ReadFrom(buf)
		select {
		case <-t.done:
			return
		default:
		}
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			// A UDP read error most likely means that an earlier outgoing packet was undeliverable.
			// Retry after a pause, so that a persistent error does not cause a busy loop.
			select {
			case <-time.After(time.Millisecond):
			case <-t.done:
				return
			}
			continue
		}
		addr := from.String()
		if t.isBlocked(addr) {
			continue
		}
		t.udp.recordPacket(addr)
		p := &memberlist.Packet{Buf: append([]byte(nil), buf[:n]...), From: from, Timestamp: time.Now()}
		select {
		case t.packetCh <- p:
		default: // drop the packet, as a full socket buffer would
		}
	}
}

func (t *transport) acceptStreams() {
	for {
		c, err := t.conns.Add(t.streams.Accept())
		if err != nil {
			return
		}
		select {
		case t.streamCh <- c:
		case <-t.done:
			c.Close()
			return
		}
	}
}

func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	addr, err := netip.ParseAddrPort(t.gossiped)
	if err != nil {
		return nil, 0, fmt.Errorf("advertised address %q: %w", t.gossiped, err)
	}
	// memberlist compares addresses as bytes, so an IPv4 address keeps the length that it has in
	// release 0.12.0. Otherwise an upgraded member would conflict with its previous run.
	ip := net.IP(addr.Addr().AsSlice())
	if !t.resolved {
		ip = ip.To16()
	}
	return ip, int(addr.Port()), nil
}

// usesSystemNetwork reports whether packets travel through the operating system, rather than a
// simulated network.
func (t *transport) usesSystemNetwork() bool {
	_, ok := t.port.Packets().(*net.UDPConn)
	return ok
}

// packetAddr is a textual net.Addr, which avoids a resolver call for each packet.
type packetAddr string

func (packetAddr) Network() string  { return "udp" }
func (a packetAddr) String() string { return string(a) }

func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	if t.isBlocked(addr) {
		// Drop the packet silently. memberlist declares a member dead when probes go unanswered,
		// but not when sending fails.
		return time.Now(), nil
	}
	var to net.Addr = packetAddr(addr)
	if t.usesSystemNetwork() {
		u, err := net.ResolveUDPAddr("udp", addr)
		if err != nil {
			return time.Time{}, fmt.Errorf("packet to %q: %w", addr, err)
		}
		to = u
	}
	_, err := t.port.Packets().WriteTo(b, to)
	return time.Now(), err
}

func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	addr, ok := t.route(a)
	if !ok {
		return time.Now(), nil // as for a blocked address
	}
	return t.WriteTo(b, addr)
}

func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packetCh }
func (t *transport) StreamCh() <-chan net.Conn           { return t.streamCh }

func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	addr, ok := t.route(a)
	if !ok {
		return nil, fmt.Errorf("dial member %s at %s: it has announced another address", a.Name, a.Addr)
	}
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	return t.conns.Add(t.dialMember(ctx, peernet.Gossip, a.Name, addr))
}

// dialMember opens a connection to addr and verifies the peer's cluster. If another cluster
// responds, it blocks gossip packets to and from addr. Probes carry no cluster ID, so a foreign
// member of the same name would otherwise answer them, and memberlist would never accept the real
// member's new address.
func (t *transport) dialMember(
	ctx context.Context, proto peernet.Protocol, name, addr string,
) (net.Conn, error) {
	c, err := t.port.DialMember(ctx, proto, name, addr)
	if foreign := errors.Is(err, ErrStranger); foreign || err == nil {
		t.setBlocked(addr, foreign)
	}
	return c, err
}

// closeStreams closes all streams and aborts dials in progress. It is called when the tier closes.
func (t *transport) closeStreams() {
	t.cancel()
	t.conns.CloseAll()
}

// Shutdown stops the transport. The packet connection belongs to the shared port and stays open, so
// the reader goroutine is woken with a read deadline instead.
func (t *transport) Shutdown() error {
	var err error
	t.once.Do(func() {
		close(t.done)
		err = t.streams.Close()
		t.closeStreams()
		past := time.Unix(1, 0)
		err = errors.Join(err, t.port.Packets().SetReadDeadline(past))
		t.work.Wait()
		err = errors.Join(err, t.port.Packets().SetReadDeadline(time.Time{}))
	})
	return err
}
