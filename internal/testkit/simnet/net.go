// Package simnet is an in-memory network for running whole clusters in testing/synctest bubbles. It
// simulates latency, packet loss, duplication, partitions, connection resets, and crashed or paused
// hosts, all determined by a seed. It uses only channels, timers and mutexes, so fake time advances
// whenever all goroutines are blocked.
package simnet

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/simhook"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// Net is one simulated network. Its methods may be called concurrently.
type Net struct {
	mu        sync.Mutex
	rand      *rand.Rand // guarded by mu
	listeners map[string]*listener
	packets   map[string]*packetConn
	streams   map[*pipe]struct{} // both directions of every connection; guarded by mu
	cut       map[[2]string]bool // blocked (from, to) links; guarded by mu
	down      map[string]bool    // guarded by mu
	frozen    map[string]bool    // guarded by mu
	delay     span               // guarded by mu
	links     map[[2]string]span // per-link overrides of delay; guarded by mu
	loss      float64            // probability of losing a packet; guarded by mu
	duplicate float64            // probability of duplicating a packet; guarded by mu
	sent      map[string]int64   // TCP bytes sent, by host; guarded by mu
	writes    map[string]int64   // TCP writes, by host; guarded by mu
	nextPort  uint16             // guarded by mu
	healed    chan struct{}      // guarded by mu; closed and replaced when the network changes

	newTap   func(dialer, listener string) Tap               // guarded by mu; see SetTaps
	distance func(from, to string) (low, high time.Duration) // guarded by mu; see SetDistances

	names   map[string][]string // guarded by mu; DNS records
	failing map[string]int      // guarded by mu; active FailName calls by name

	keepFsyncs bool // guarded by mu
}

// span is a range of delays.
type span struct{ low, high time.Duration }

// New returns a network without delay or loss, whose randomness comes from seed.
func New(seed uint64) *Net {
	return &Net{
		rand:      rand.New(rand.NewPCG(seed, 0x5742a7a)),
		listeners: make(map[string]*listener), packets: make(map[string]*packetConn),
		streams: make(map[*pipe]struct{}),
		cut:     make(map[[2]string]bool), down: make(map[string]bool), frozen: make(map[string]bool),
		links: make(map[[2]string]span),
		sent:  make(map[string]int64), nextPort: 40000, healed: make(chan struct{}),
		names: make(map[string][]string), failing: make(map[string]int),
		writes: make(map[string]int64),
	}
}

// Host returns the network interface of the host with the given IP address.
func (n *Net) Host(ip string) peernet.Network { return host{n, ip} }

// SetDelay sets the one-way latency of all links to a random value between low and high.
func (n *Net) SetDelay(low, high time.Duration) {
	n.mu.Lock()
	n.delay = span{low, high}
	n.mu.Unlock()
}

// SetLinkDelay overrides the latency in one direction between two hosts, until ClearLinkDelays is
// called.
func (n *Net) SetLinkDelay(from, to string, low, high time.Duration) {
	n.mu.Lock()
	n.links[[2]string{from, to}] = span{low, high}
	n.mu.Unlock()
}

// ClearLinkDelays removes all overrides that SetLinkDelay has set.
func (n *Net) ClearLinkDelays() {
	n.mu.Lock()
	clear(n.links)
	n.mu.Unlock()
}

// SetDistances gives each direction of each link a permanent range of latencies. The delays of
// SetDelay and SetLinkDelay add to it, so removing those leaves the distances in place. distance
// receives IP addresses, and must not call the network's methods.
func (n *Net) SetDistances(distance func(from, to string) (low, high time.Duration)) {
	n.mu.Lock()
	n.distance = distance
	n.mu.Unlock()
}

// SetDuplicate sets the probability that a UDP packet is delivered twice, with independent delays.
// TCP data is never duplicated.
func (n *Net) SetDuplicate(p float64) {
	n.mu.Lock()
	n.duplicate = p
	n.mu.Unlock()
}

// retransmitTimeout is the simulated TCP retransmission timeout, which is Linux's minimum.
const retransmitTimeout = 200 * time.Millisecond

// SetLoss sets the probability of packet loss. UDP packets are dropped. TCP data is instead delayed
// by 200 ms for each retransmission.
func (n *Net) SetLoss(p float64) {
	n.mu.Lock()
	n.loss = p
	n.mu.Unlock()
}

// Partition blocks all traffic between hosts in different groups. Connections between the groups
// stall until Heal or Reset.
func (n *Net) Partition(groups ...[]string) {
	for i, a := range groups {
		for j, b := range groups {
			if i == j {
				continue
			}
			for _, from := range a {
				for _, to := range b {
					n.Cut(from, to)
				}
			}
		}
	}
}

// Bridge partitions two groups of hosts from each other, while one further host can still reach
// both groups.
func (n *Net) Bridge(bridge string, left, right []string) {
	without := func(hosts []string) (rest []string) {
		for _, h := range hosts {
			if h != bridge {
				rest = append(rest, h)
			}
		}
		return rest
	}
	n.Partition(without(left), without(right))
}

// Freeze stalls a host's traffic in both directions, which looks to other hosts like a long garbage
// collection or SIGSTOP. No data is lost; it arrives after Thaw. The host's goroutines keep
// running.
func (n *Net) Freeze(ip string) {
	n.mu.Lock()
	n.frozen[ip] = true
	n.mu.Unlock()
}

// Thaw ends a Freeze.
func (n *Net) Thaw(ip string) {
	n.mu.Lock()
	delete(n.frozen, ip)
	n.changed()
	n.mu.Unlock()
}

// Cut blocks traffic in one direction between two hosts.
func (n *Net) Cut(from, to string) {
	n.mu.Lock()
	n.cut[[2]string{from, to}] = true
	n.mu.Unlock()
}

// Mend undoes Cut for one direction between two hosts.
func (n *Net) Mend(from, to string) {
	n.mu.Lock()
	delete(n.cut, [2]string{from, to})
	n.changed()
	n.mu.Unlock()
}

// Heal removes all partitions and cuts. It does not undo Freeze or Down.
func (n *Net) Heal() {
	n.mu.Lock()
	clear(n.cut)
	n.changed()
	n.mu.Unlock()
}

// changed wakes the operations that are stalled on the network state. Callers hold mu.
func (n *Net) changed() {
	close(n.healed)
	n.healed = make(chan struct{})
}

// Reset breaks the streams between two hosts.
func (n *Net) Reset(a, b string) {
	n.breakStreams(func(p *pipe) bool {
		return (p.from == a && p.to == b) || (p.from == b && p.to == a)
	})
}

// Down disconnects a host as if it had crashed: its connections are reset and it becomes
// unreachable. Its goroutines keep running.
func (n *Net) Down(ip string) {
	n.mu.Lock()
	n.down[ip] = true
	n.mu.Unlock()
	n.breakStreams(func(p *pipe) bool { return p.from == ip || p.to == ip })
}

// Up reconnects a host after Down.
func (n *Net) Up(ip string) {
	n.mu.Lock()
	delete(n.down, ip)
	n.changed()
	n.mu.Unlock()
}

func (n *Net) breakStreams(which func(*pipe) bool) {
	n.mu.Lock()
	var broken []*pipe
	for p := range n.streams {
		if which(p) {
			broken = append(broken, p)
			delete(n.streams, p)
		}
	}
	n.mu.Unlock()
	for _, p := range broken {
		p.reset()
	}
}

// open reports whether traffic can currently flow from one host to another. The returned channel is
// closed when that may have changed.
func (n *Net) open(from, to string) (ok bool, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.connected(from, to) && !n.stalled(from, to), n.healed
}

// connected reports whether the link is neither cut nor attached to a host that is down. Callers
// hold mu.
func (n *Net) connected(from, to string) bool {
	return !n.cut[[2]string{from, to}] && !n.down[from] && !n.down[to]
}

// stalled reports whether either end of the link is frozen. Callers hold mu.
func (n *Net) stalled(from, to string) bool { return n.frozen[from] || n.frozen[to] }

func (n *Net) latency(from, to string) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.draw(from, to)
}

// Sent returns the number of TCP bytes that a host has sent.
func (n *Net) Sent(ip string) int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.sent[ip]
}

// Writes returns the number of writes that a host has made to TCP connections.
func (n *Net) Writes(ip string) int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.writes[ip]
}

// send counts TCP bytes, and returns their latency including simulated retransmissions.
func (n *Net) send(from, to string, bytes int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sent[from] += int64(bytes)
	n.writes[from]++
	d := n.draw(from, to)
	for n.loss > 0 && d < 8*retransmitTimeout && n.rand.Float64() < n.loss {
		d += retransmitTimeout
	}
	return d
}

// draw returns a random latency for the link. Callers hold mu.
func (n *Net) draw(from, to string) time.Duration {
	s, own := n.links[[2]string{from, to}]
	if !own {
		s = n.delay
	}
	if n.distance != nil {
		low, high := n.distance(from, to)
		s = span{s.low + low, max(s.low, s.high) + high}
	}
	if s.high <= s.low {
		return s.low
	}
	return s.low + time.Duration(n.rand.Int64N(int64(s.high-s.low)))
}

type host struct {
	n  *Net
	ip string
}

var (
	_ simhook.LogSizer = host{}
	_ simhook.Disk     = host{}
)

// SimulatedLogSegmentSize selects small segments for the Raft log; see simhook.LogSegmentSize.
// Allocating and scanning full-size ones would take a quarter of a short simulation's CPU time.
func (host) SimulatedLogSegmentSize() int { return 512 << 10 }

// KeepFsyncs makes the members that start afterwards sync their files, as they do in production.
// It is for tests of storage and of crashes.
func (n *Net) KeepFsyncs() {
	n.mu.Lock()
	n.keepFsyncs = true
	n.mu.Unlock()
}

// SimulatedFiles implements simhook.Disk. It skips fsyncs by default: a simulated crash does not
// lose the page cache, and each real fsync would block the whole simulation.
func (h host) SimulatedFiles() atomicfile.FS {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	return atomicfile.FS{Volatile: !h.n.keepFsyncs}
}

// claim checks that addr belongs to this host, and assigns a port if it has port 0. A wildcard
// stands for the host's only address. Callers hold n.mu.
func (h host) claim(addr string) (string, error) {
	ip, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", err
	}
	if ip == "" || net.ParseIP(ip).IsUnspecified() {
		ip = h.ip
	}
	if ip != h.ip {
		return "", fmt.Errorf("simnet: %s is not an address of host %s", addr, h.ip)
	}
	if port == "0" {
		h.n.nextPort++
		port = fmt.Sprint(h.n.nextPort)
	}
	return net.JoinHostPort(ip, port), nil
}

func (h host) Listen(addr string) (net.Listener, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	addr, err := h.claim(addr)
	if err != nil {
		return nil, err
	}
	if h.n.listeners[addr] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: address(addr), Err: syscall.EADDRINUSE}
	}
	l := &listener{n: h.n, addr: addr, conns: make(chan net.Conn, 128), done: make(chan struct{})}
	h.n.listeners[addr] = l
	return l, nil
}

func (h host) ListenPacket(addr string) (net.PacketConn, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	addr, err := h.claim(addr)
	if err != nil {
		return nil, err
	}
	if h.n.packets[addr] != nil {
		return nil, &net.OpError{Op: "listen", Net: "udp", Addr: address(addr), Err: syscall.EADDRINUSE}
	}
	c := &packetConn{n: h.n, ip: h.ip, addr: addr, in: make(chan packet, 4096),
		done: make(chan struct{}), deadline: newDeadline()}
	h.n.packets[addr] = c
	return c, nil
}

// Dial connects to addr in one simulated round trip. Across a partition, it blocks until the
// partition heals or ctx is done. If no listener exists, the connection is refused.
func (h host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	ip, port, err := net.SplitHostPort(addr)
	if err == nil {
		ip, err = h.resolve(ctx, ip)
	}
	if err != nil {
		return nil, err
	}
	addr = net.JoinHostPort(ip, port)
	for {
		forward, changed := h.n.open(h.ip, ip)
		reverse, _ := h.n.open(ip, h.ip)
		if forward && reverse {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: address(addr), Err: context.Cause(ctx)}
		}
	}
	if d := h.n.latency(h.ip, ip) + h.n.latency(ip, h.ip); d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		select {
		case <-t.C:
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: address(addr), Err: context.Cause(ctx)}
		}
	}
	h.n.mu.Lock()
	l := h.n.listeners[addr]
	h.n.nextPort++
	local := net.JoinHostPort(h.ip, fmt.Sprint(h.n.nextPort))
	h.n.mu.Unlock()
	if l == nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: address(addr), Err: syscall.ECONNREFUSED}
	}
	here, far := h.n.connect(local, addr)
	if !l.offer(far) {
		here.Close()
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: address(addr), Err: syscall.ECONNREFUSED}
	}
	return here, nil
}

type address string

func (address) Network() string  { return "sim" }
func (a address) String() string { return string(a) }

// AddrPort returns the address in numeric form.
func (a address) AddrPort() netip.AddrPort {
	ap, _ := netip.ParseAddrPort(string(a))
	return ap
}

type listener struct {
	n     *Net
	addr  string
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
	mu    sync.Mutex // ensures that no connection is queued after Close has drained the queue
}

func (l *listener) offer(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-l.done:
		return false
	default:
	}
	select {
	case l.conns <- c:
		return true
	default:
		return false
	}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	err := net.ErrClosed
	l.once.Do(func() {
		err = nil
		l.n.mu.Lock()
		delete(l.n.listeners, l.addr)
		l.n.mu.Unlock()
		l.mu.Lock()
		close(l.done)
		l.mu.Unlock()
		for {
			select {
			case c := <-l.conns:
				c.Close()
			default:
				return
			}
		}
	})
	return err
}

func (l *listener) Addr() net.Addr { return address(l.addr) }
