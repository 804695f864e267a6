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

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// eventLoop drives many sessions from one goroutine with epoll. A goroutine per session would use
// more CPU time than the servers do. The owner sets the callbacks, which may call dial, and then
// calls run.
type eventLoop struct {
	epoll   int
	buf     []byte   // the read buffer; owned by run
	sockets []socket // indexed by slot
	// run calls onOpen when a slot has a session, and onReply for each reply and event. The reply
	// is valid only during the call.
	onOpen  func(slot int) error
	onReply func(slot int, r Reply) error
	// onLost is called when a slot's connection fails, and stops run if it returns an error. If
	// onLost is nil, any failure stops run.
	onLost func(slot int, cause error) error
	// connectRequest returns the first frame of a slot's connection. If it is nil, each connection
	// opens a new session.
	connectRequest func(slot int) []byte
	// granted is the server's connect response. It is valid only during onOpen.
	granted jute.ConnectResponse
	// reportPings makes run also pass the replies to pings to onReply.
	reportPings bool
}

// socket is one connection of an event loop.
type socket struct {
	fd         int
	hasSession bool
	closing    bool   // closeSession was sent, so the server may disconnect
	in         []byte // an incomplete frame
}

var (
	errDisconnected = errors.New("connection closed by the server")
	// These frames are the same for every session.
	connectFrame = func() []byte {
		q := jute.ConnectRequest{Timeout: int32(sessionTimeout.Milliseconds()),
			Password: make([]byte, jute.PasswordLen), HasReadOnly: true}
		return jute.EndFrame(q.Append(jute.BeginFrame(nil)), 0)
	}()
	closeFrame = bareFrame(1, jute.OpCloseSession)
	pingFrame  = bareFrame(jute.XidPing, jute.OpPing)
)

func bareFrame(xid int32, op jute.Opcode) []byte {
	h := jute.RequestHeader{Xid: xid, Op: op}
	return jute.EndFrame(h.Append(jute.BeginFrame(nil)), 0)
}

// newEventLoop returns an event loop with the given number of slots. Call close to release it.
func newEventLoop(slots int) (*eventLoop, error) {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("epoll: %w", err)
	}
	s := &eventLoop{epoll: fd, buf: make([]byte, 64<<10), sockets: make([]socket, slots)}
	for i := range s.sockets {
		s.sockets[i].fd = -1
	}
	return s, nil
}

// eventLoops distributes n sessions over one event loop per processor. Slot k of loop i is session
// i + k*len(loops).
func eventLoops(n int) ([]*eventLoop, error) {
	var all []*eventLoop
	count := min(runtime.GOMAXPROCS(0), n)
	for i := range count {
		s, err := newEventLoop((n - i + count - 1) / count)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// dial starts connecting a slot to a server.
func (s *eventLoop) dial(slot int, server string, number int) error {
	to, err := netip.ParseAddrPort(server)
	if err != nil || !to.Addr().Is4() {
		return fmt.Errorf("server address %q must be IPv4: %w", server, err)
	}
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("socket: %w", err)
	}
	s.sockets[slot] = socket{fd: fd}
	if from := sourceOf(server, number).To4(); from != nil {
		const bindAddressNoPort = 24 // IP_BIND_ADDRESS_NO_PORT: connect chooses the port
		err = errors.Join(syscall.SetsockoptInt(fd, syscall.IPPROTO_IP, bindAddressNoPort, 1),
			syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte(from)}))
	}
	if err == nil {
		if err = syscall.Connect(fd, &syscall.SockaddrInet4{Addr: to.Addr().As4(),
			Port: int(to.Port())}); errors.Is(err, syscall.EINPROGRESS) {
			err = nil
		}
	}
	if err == nil {
		err = syscall.EpollCtl(s.epoll, syscall.EPOLL_CTL_ADD, fd, &syscall.EpollEvent{
			Events: syscall.EPOLLIN | syscall.EPOLLOUT | syscall.EPOLLRDHUP | syscall.EPOLLET&(1<<31),
			Fd:     int32(slot),
		})
	}
	if err != nil {
		s.disconnect(slot)
		return fmt.Errorf("connect to %s: %w", server, err)
	}
	return nil
}

// write sends a frame. Any goroutine may call it for a slot that has a session.
func (s *eventLoop) write(slot int, frame []byte) error {
	n, err := syscall.Write(s.sockets[slot].fd, frame)
	if err == nil && n < len(frame) {
		err = io.ErrShortWrite
	}
	return err
}

func (s *eventLoop) disconnect(slot int) {
	if p := &s.sockets[slot]; p.fd >= 0 {
		syscall.Close(p.fd)
		p.fd = -1
	}
}

// close closes all connections. It must be called after run has returned.
func (s *eventLoop) close() {
	for i := range s.sockets {
		s.disconnect(i)
	}
	syscall.Close(s.epoll)
}

// tick is the maximum interval at which run checks whether to continue.
const tick = 20 * time.Millisecond

// run drives the connections until more returns false, or something fails.
func (s *eventLoop) run(more func() bool) error {
	var events [256]syscall.EpollEvent
	for more() {
		n, err := syscall.EpollWait(s.epoll, events[:], int(tick.Milliseconds()))
		if err != nil && !errors.Is(err, syscall.EINTR) {
			return fmt.Errorf("epoll: %w", err)
		}
		for _, e := range events[:max(n, 0)] {
			err := s.serve(int(e.Fd), e.Events)
			if err != nil && s.onLost != nil {
				err = s.onLost(int(e.Fd), err)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// serve handles the epoll events of a slot.
func (s *eventLoop) serve(slot int, events uint32) error {
	p := &s.sockets[slot]
	if p.fd < 0 {
		return nil
	}
	if !p.hasSession && p.in == nil && events&syscall.EPOLLOUT != 0 {
		p.in = []byte{} // not nil once the connect request is sent
		request := connectFrame
		if s.connectRequest != nil {
			request = s.connectRequest(slot)
		}
		if err := s.write(slot, request); err != nil {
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
			return errDisconnected
		case n == 0:
			return nil
		}
		b := s.buf[:k+n]
		for len(b) >= 4 && p.fd == fd {
			end := 4 + int(binary.BigEndian.Uint32(b))
			if len(b) < end {
				break
			}
			if err := s.frame(slot, b[4:end]); err != nil {
				return err
			}
			b = b[end:]
		}
		if p.fd != fd {
			return nil
		}
		p.in = p.in[:0]
		if len(b) > 0 {
			p.in = slices.Clone(b)
		}
		if k+n < len(s.buf) && events&(syscall.EPOLLRDHUP|syscall.EPOLLHUP) == 0 {
			return nil
		}
	}
	return nil
}

func (s *eventLoop) frame(slot int, b []byte) error {
	p := &s.sockets[slot]
	if !p.hasSession {
		var r jute.ConnectResponse
		if err := r.Decode(jute.NewDecoder(b)); err != nil {
			return err
		}
		if r.SessionID == 0 || r.Timeout <= 0 {
			return zkclient.ErrExpired
		}
		p.hasSession, s.granted = true, r
		return s.onOpen(slot)
	}
	r, err := parseReply(b)
	if err != nil || r.Xid == jute.XidPing && !s.reportPings {
		return err
	}
	return s.onReply(slot, r)
}
