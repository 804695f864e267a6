package zkcompat

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"syscall"

	"github.com/strata-coord/strata/internal/sys/rawsock"
)

// loops is the set of epoll event loops that read plaintext TCP connections without a goroutine and
// a buffer for each. A loop waits on all its sockets, and handles their requests one socket at a
// time. Only a few goroutines are therefore runnable, however many clients are active. With a
// goroutine per client, a Raft leader could be starved of CPU and miss its heartbeats.
//
// The sockets are not registered with Go's network poller. Each loop's epoll descriptor is, so the
// runtime wakes the loop when a socket is ready and no thread blocks in a system call.
type loops struct {
	srv       *Server
	listeners []*loopListener
	all       []*loop
	// next is the index of the loop that gets the next connection. Only the first loop, which
	// accepts connections, uses it.
	next int
	// validations is a semaphore with one slot per loop. It limits the workers that validate a
	// transaction, and so their memory and the runnable goroutines.
	validations chan struct{}

	// handshakes times out connections that have no session yet. hangUps times out closing
	// connections whose clients have not closed their side.
	handshakes, hangUps *timeoutList
}

// loopListener is a listening socket in the epoll set of the first loop.
type loopListener struct {
	listenSocket
	raw syscall.RawConn
	fd  int
	// ready is set if epoll has reported waiting connections. Only the first loop uses it.
	ready bool
}

// loop is an epoll set and the goroutine that serves it.
type loop struct {
	all   *loops
	epoll *os.File
	raw   syscall.RawConn // the raw connection of epoll
	fd    int             // the epoll descriptor, which stays open while there are connections
	work  sync.WaitGroup  // tracks the run goroutine
	buf   []byte          // read buffer shared by the loop's connections; used only by run

	mu sync.Mutex
	// byFD indexes the loop's connections by file descriptor, and is guarded by mu. An event may
	// refer to a closed connection whose descriptor has been reused, which causes only a harmless
	// extra read.
	byFD []*eventConn
}

const (
	loopBuffer = 64 << 10
	maxLoops   = 16
	// acceptBatch is how many connections a loop accepts before it serves its existing connections
	// again.
	acceptBatch = 64
)

// startLoops starts the event loops for sockets. It returns nil unless all of them are plain TCP
// listeners. After closing them, call close to stop the loops.
func (s *Server) startLoops(sockets []listenSocket) (*loops, error) {
	var listeners []*loopListener
	for _, socket := range sockets {
		tcp, ok := socket.Listener.(*net.TCPListener)
		if !ok {
			return nil, nil
		}
		raw, err := tcp.SyscallConn()
		if err != nil {
			return nil, fmt.Errorf("set up the listener for epoll: %w", err)
		}
		listeners = append(listeners, &loopListener{listenSocket: socket, raw: raw})
	}

	ls := &loops{
		srv:        s,
		listeners:  listeners,
		handshakes: newTimeoutList(s.cfg.HandshakeTimeout),
		hangUps:    newTimeoutList(hangUpTimeout),
	}
	for range min(runtime.GOMAXPROCS(0), maxLoops) {
		x, err := ls.newLoop()
		if err != nil {
			ls.close()
			return nil, err
		}
		ls.all = append(ls.all, x)
	}
	ls.validations = make(chan struct{}, len(ls.all))
	for _, l := range listeners {
		if err := ls.addListener(l); err != nil {
			ls.close()
			return nil, fmt.Errorf("set up the listener for epoll: %w", err)
		}
	}

	for i, x := range ls.all {
		x.work.Go(func() { x.run(i == 0) })
	}
	var err error
	for _, l := range listeners {
		err = errors.Join(err, ls.listen(l))
	}
	return ls, err
}

// addListener adds l to the first loop, which ignores it until listen is called.
func (ls *loops) addListener(l *loopListener) error {
	var err error
	// Accepted sockets inherit these options from the listener.
	outer := l.raw.Control(func(fd uintptr) {
		l.fd = int(fd)
		err = errors.Join(
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1),
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 1),
			ls.all[0].control(syscall.EPOLL_CTL_ADD, int(fd), 0),
		)
	})
	return errors.Join(outer, err)
}

func (ls *loops) newLoop() (*loop, error) {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("epoll: %w", err)
	}
	if err := syscall.SetNonblock(fd, true); err != nil { // required for Go's network poller
		syscall.Close(fd)
		return nil, fmt.Errorf("epoll: %w", err)
	}
	l := &loop{
		all:   ls,
		fd:    fd,
		epoll: os.NewFile(uintptr(fd), "epoll"),
		buf:   make([]byte, loopBuffer),
	}
	if l.raw, err = l.epoll.SyscallConn(); err != nil {
		l.epoll.Close()
		return nil, fmt.Errorf("epoll: %w", err)
	}
	return l, nil
}

// control calls epoll_ctl for fd. The caller must keep fd open during the call.
func (l *loop) control(op, fd int, events uint32) error {
	return syscall.EpollCtl(l.fd, op, fd, &syscall.EpollEvent{Events: events, Fd: int32(fd)})
}

// readable is the epoll event mask for a connection. It is edge-triggered, so epoll reports only
// input that arrived since the previous event. The sign of syscall.EPOLLET depends on the
// architecture.
const readable = syscall.EPOLLIN | syscall.EPOLLRDHUP | syscall.EPOLLET&(1<<31)

func (l *loop) add(e *eventConn) error {
	l.mu.Lock()
	for e.fd >= len(l.byFD) {
		l.byFD = append(l.byFD, nil)
	}
	l.byFD[e.fd] = e
	l.mu.Unlock()
	return l.control(syscall.EPOLL_CTL_ADD, e.fd, readable)
}

// rearm makes epoll report fd again if it has unread input.
func (l *loop) rearm(fd int) error { return l.control(syscall.EPOLL_CTL_MOD, fd, readable) }

// forget removes e from the loop's index. Closing its socket removes it from the epoll set.
func (l *loop) forget(e *eventConn) {
	l.mu.Lock()
	if l.byFD[e.fd] == e {
		l.byFD[e.fd] = nil
	}
	l.mu.Unlock()
}

// run handles events until the epoll set is closed. The first loop also accepts connections.
func (l *loop) run(accepts bool) {
	var events [128]syscall.EpollEvent
	var n int
	var failed error
	var calls []readyEvent
	var listeners []*loopListener
	if accepts {
		listeners = l.all.listeners
	}
	// The poll does not block. It runs under l.mu, so that an event of a closed connection cannot be
	// attributed to a new one that reuses the descriptor.
	poll := func(epoll uintptr) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		for failed = syscall.EINTR; errors.Is(failed, syscall.EINTR); {
			n, failed = rawsock.Poll(epoll, events[:])
		}
		for _, e := range events[:max(n, 0)] {
			fd := int(e.Fd)
			for _, listener := range listeners {
				listener.ready = listener.ready || fd == listener.fd
			}
			if fd < len(l.byFD) && l.byFD[fd] != nil {
				const hungUp = syscall.EPOLLRDHUP | syscall.EPOLLHUP | syscall.EPOLLERR
				calls = append(calls, readyEvent{l.byFD[fd], e.Events&hungUp != 0})
			}
		}
		return n != 0
	}
	for l.raw.Read(poll) == nil && failed == nil {
		for _, x := range calls {
			x.conn.handleEvent(x.ends)
		}
		runtime.Gosched() // yield the CPU, which also lets requests accumulate into larger batches
		clear(calls)
		calls = calls[:0]
		for _, listener := range listeners {
			if listener.ready {
				listener.ready = false
				l.all.accept(listener)
			}
		}
	}
}

// readyEvent is an epoll event for one connection.
type readyEvent struct {
	conn *eventConn
	ends bool // the client has closed its side
}

// listen rearms the listener's one-shot epoll event, which also reports connections that are
// already waiting.
func (ls *loops) listen(l *loopListener) error {
	var err error
	outer := l.raw.Control(func(fd uintptr) {
		err = ls.all[0].control(syscall.EPOLL_CTL_MOD, int(fd),
			syscall.EPOLLIN|syscall.EPOLLONESHOT)
	})
	return errors.Join(outer, err)
}

// accept accepts up to acceptBatch connections, and then rearms the listener.
func (ls *loops) accept(l *loopListener) {
	var fd int
	var from syscall.Sockaddr
	var err error
	one := func(rawListener uintptr) {
		fd, from, err = syscall.Accept4(int(rawListener),
			syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC)
	}
	for range acceptBatch {
		if l.raw.Control(one) != nil {
			return // the listener is closed
		}
		switch {
		case err == nil:
			ls.assign(l, fd, from)
			continue
		case errors.Is(err, syscall.EINTR), errors.Is(err, syscall.ECONNABORTED):
			continue
		case !errors.Is(err, syscall.EAGAIN):
			cause := err
			ls.all[0].work.Go(func() {
				if !ls.srv.handleAcceptError(l, cause) {
					_ = ls.listen(l) // it fails only when the listener is closed
				}
			})
			return
		}
		break
	}
	_ = ls.listen(l) // it fails only when the listener is closed
}

// assign registers an accepted socket and assigns it to an event loop in round-robin order.
func (ls *loops) assign(l *loopListener, fd int, from syscall.Sockaddr) {
	s := ls.srv
	var peer netip.AddrPort
	switch a := from.(type) {
	case *syscall.SockaddrInet4:
		peer = netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *syscall.SockaddrInet6:
		peer = netip.AddrPortFrom(netip.AddrFrom16(a.Addr).Unmap(), uint16(a.Port))
	}
	c := newConn(s, l.clientAddr(peer))
	c.event.fd = fd
	if !s.registerConn(c) {
		syscall.Close(fd)
		return
	}
	c.event.loop = ls.all[ls.next]
	ls.next = (ls.next + 1) % len(ls.all)
	c.event.begin()
}

// close stops the event loops. All connections must already be closed.
func (ls *loops) close() {
	ls.handshakes.stop()
	ls.hangUps.stop()
	for _, l := range ls.all {
		l.epoll.Close()
		l.work.Wait()
	}
}
