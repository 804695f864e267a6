package zk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// swarm is many sessions that one goroutine drives. A goroutine for each, and Go's net package,
// would cost more than the servers do, which share the machine. Its owner sets opened and heard,
// may have dial called by them, and calls run.
type swarm struct {
	epoll int
	buf   []byte // what is read; owned by run
	peers []peer // by seat
	// opened is called when the connection of a seat has a session, heard with each reply and
	// event, which is valid until it returns. They are called by run.
	opened func(seat int) error
	heard  func(seat int, r Reply) error
	// lost is called when the connection of a seat has failed. Its error ends run. Nil: as if it
	// returned why.
	lost func(seat int, why error) error
}

// peer is one connection.
type peer struct {
	fd      int
	greeted bool
	closing bool   // the session's end was asked for: the server may hang up
	in      []byte // the beginning of a frame
}

var (
	errHungUp = errors.New("connection closed by the server")
	// connecting and closing are frames that every session sends.
	connecting = func() []byte {
		q := jute.ConnectRequest{Timeout: int32(sessionTimeout.Milliseconds()), Password: make([]byte, jute.PasswordLen), HasReadOnly: true}
		return jute.EndFrame(q.Append(jute.BeginFrame(nil)), 0)
	}()
	closing = bareFrame(1, jute.OpCloseSession)
	pinging = bareFrame(jute.XidPing, jute.OpPing)
)

func bareFrame(xid int32, op jute.Opcode) []byte {
	h := jute.RequestHeader{Xid: xid, Op: op}
	return jute.EndFrame(h.Append(jute.BeginFrame(nil)), 0)
}

// newSwarm has seats for so many connections. close ends it.
func newSwarm(seats int) (*swarm, error) {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("epoll: %w", err)
	}
	s := &swarm{epoll: fd, buf: make([]byte, 64<<10), peers: make([]peer, seats)}
	for i := range s.peers {
		s.peers[i].fd = -1
	}
	return s, nil
}

// swarms is as many as there are processors, for n sessions; seat k of swarm i is number i + k·(the
// number of swarms).
func swarms(n int) ([]*swarm, error) {
	var all []*swarm
	count := min(runtime.GOMAXPROCS(0), n)
	for i := range count {
		s, err := newSwarm((n - i + count - 1) / count)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// dial begins to connect a seat to a server.
func (s *swarm) dial(seat int, server string, number int) error {
	to, err := netip.ParseAddrPort(server)
	if err != nil || !to.Addr().Is4() {
		return fmt.Errorf("server address %q must be IPv4: %w", server, err)
	}
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("socket: %w", err)
	}
	s.peers[seat] = peer{fd: fd}
	if from := sourceOf(server, number).To4(); from != nil {
		const bindAddressNoPort = 24 // IP_BIND_ADDRESS_NO_PORT: connect chooses the port
		err = errors.Join(syscall.SetsockoptInt(fd, syscall.IPPROTO_IP, bindAddressNoPort, 1), syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte(from)}))
	}
	if err == nil {
		if err = syscall.Connect(fd, &syscall.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}); errors.Is(err, syscall.EINPROGRESS) {
			err = nil
		}
	}
	if err == nil {
		err = syscall.EpollCtl(s.epoll, syscall.EPOLL_CTL_ADD, fd, &syscall.EpollEvent{
			Events: syscall.EPOLLIN | syscall.EPOLLOUT | syscall.EPOLLRDHUP | -syscall.EPOLLET, Fd: int32(seat),
		})
	}
	if err != nil {
		s.hangUp(seat)
		return fmt.Errorf("connect to %s: %w", server, err)
	}
	return nil
}

// write sends a frame. Any goroutine may call it for a seat that has a session.
func (s *swarm) write(seat int, frame []byte) error {
	n, err := syscall.Write(s.peers[seat].fd, frame)
	if err == nil && n < len(frame) {
		err = io.ErrShortWrite
	}
	return err
}

func (s *swarm) hangUp(seat int) {
	if p := &s.peers[seat]; p.fd >= 0 {
		syscall.Close(p.fd)
		p.fd = -1
	}
}

// close cuts all connections. run has ended.
func (s *swarm) close() {
	for i := range s.peers {
		s.hangUp(i)
	}
	syscall.Close(s.epoll)
}

// tick is how often at least run asks whether to go on.
const tick = 20 * time.Millisecond

// run drives the connections until more returns false, or something fails.
func (s *swarm) run(more func() bool) error {
	var events [256]syscall.EpollEvent
	for more() {
		n, err := syscall.EpollWait(s.epoll, events[:], int(tick.Milliseconds()))
		if err != nil && !errors.Is(err, syscall.EINTR) {
			return fmt.Errorf("epoll: %w", err)
		}
		for _, e := range events[:max(n, 0)] {
			err := s.serve(int(e.Fd), e.Events)
			if err != nil && s.lost != nil {
				err = s.lost(int(e.Fd), err)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// serve acts on an event of a seat.
func (s *swarm) serve(seat int, events uint32) error {
	p := &s.peers[seat]
	if p.fd < 0 {
		return nil
	}
	if !p.greeted && p.in == nil && events&syscall.EPOLLOUT != 0 {
		p.in = []byte{} // asked
		if err := s.write(seat, connecting); err != nil {
			return fmt.Errorf("connect: %w", err)
		}
	}
	if events&(syscall.EPOLLIN|syscall.EPOLLRDHUP|syscall.EPOLLHUP|syscall.EPOLLERR) == 0 {
		return nil
	}
	for fd := p.fd; p.fd == fd; {
		k := copy(s.buf, p.in)
		n, err := syscall.Read(fd, s.buf[k:])
		switch {
		case errors.Is(err, syscall.EAGAIN):
			return nil
		case errors.Is(err, syscall.EINTR):
			continue
		case err != nil:
			return fmt.Errorf("read: %w", err)
		case n == 0 && !p.closing:
			return errHungUp
		case n == 0:
			return nil
		}
		b := s.buf[:k+n]
		for len(b) >= 4 && p.fd == fd {
			end := 4 + int(binary.BigEndian.Uint32(b))
			if len(b) < end {
				break
			}
			if err := s.frame(seat, b[4:end]); err != nil {
				return err
			}
			b = b[end:]
		}
		if p.fd != fd {
			return nil
		}
		if p.in = p.in[:0]; len(b) > 0 {
			p.in = slices.Clone(b)
		}
		if k+n < len(s.buf) && events&(syscall.EPOLLRDHUP|syscall.EPOLLHUP) == 0 {
			return nil
		}
	}
	return nil
}

func (s *swarm) frame(seat int, b []byte) error {
	p := &s.peers[seat]
	if !p.greeted {
		var r jute.ConnectResponse
		if err := r.Decode(jute.NewDecoder(b)); err != nil {
			return err
		}
		if r.SessionID == 0 || r.Timeout <= 0 {
			return zkclient.ErrExpired
		}
		p.greeted = true
		return s.opened(seat)
	}
	r, err := parseReply(b)
	if err != nil || r.Xid == jute.XidPing {
		return err
	}
	return s.heard(seat, r)
}
