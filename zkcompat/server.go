package zkcompat

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/tiers"
)

// Server listens for ZooKeeper clients: without TLS, with TLS, or both.
type Server struct {
	cfg    Config
	ctx    context.Context // ends when Close begins: no new sessions from then on
	stop   context.CancelFunc
	work   sync.WaitGroup // the accept loops and the goroutines of connections
	totals *totals
	// writers end after all of work.
	writers *writers
	// loops read connections without goroutines. They end after all of work. Nil: all connections
	// have goroutines.
	loops   *loops
	readers sync.Pool    // of *bufio.Reader
	slots   sync.Pool    // of *slot
	next    chan *conn   // to idle workers
	idle    atomic.Int32 // how many workers are idle
	notes   *notes
	memory  memory
	shares  shares // of the requests under way
	clients clients
	console console
	leases  leases

	credentials certs.Monitor // see TLS.Reverify

	majorityOnly atomic.Bool // see SetMajorityOnly
	uncounted    func()      // ends that Config.Gate counts what clients have; constant
	// signs is signsOf. Tests on fake time have others, as pipes have none. Constant
	signs func(*conn) (bytes uint32, open bool)
}

// Listen serves clients until Close.
func Listen(cfg Config) (*Server, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, totals: newTotals(), notes: &notes{log: cfg.Logger}}
	s.signs = signsOf
	s.clients.init(s)
	s.memory.most, s.memory.drop = cfg.MaxMemory, s.spent
	s.memory.stall.Store(int64(stallTime))
	s.shares.init()
	s.console.init(s)
	s.leases.init(s)
	s.SetMajorityOnly(cfg.MajorityOnly)
	ctx := context.Background()
	if cfg.Gate != nil {
		ctx = tiers.ForClient(ctx)
	}
	s.ctx, s.stop = context.WithCancel(ctx)
	s.writers, s.next = newWriters(), make(chan *conn)
	s.slots.New = newSlot
	s.readers.New = func() any { return bufio.NewReaderSize(nil, 8<<10) }
	wrap := plain
	if cfg.TLS != nil && cfg.TLS.Unify {
		wrap = unified
	}
	if cfg.Listen != nil {
		var err error
		if s.loops, err = s.startLoops(cfg.Listen); err != nil {
			cfg.Logger.Warn("connections of clients will cost more memory than they could",
				"err", err)
		}
		if s.loops == nil {
			s.work.Go(func() { s.accept(cfg.Listen, wrap) })
		}
	}
	if cfg.TLS != nil && cfg.TLS.Listen != nil {
		s.work.Go(func() { s.accept(cfg.TLS.Listen, secure) })
	}
	if cfg.TLS.reverifies() {
		s.work.Go(func() { s.credentials.Run(s.ctx.Done(), cfg.Logger) })
	}
	if cfg.Gone != nil {
		s.work.Go(s.sendAway)
	}
	s.work.Go(s.sendOn)
	s.work.Go(s.leases.run)
	s.uncounted = func() {}
	if cfg.Gate != nil {
		s.uncounted = cfg.Gate.Count(s.census)
	}
	return s, nil
}

// Addr returns the address for clients without TLS; if there is none, that of SecureAddr.
func (s *Server) Addr() net.Addr {
	if s.cfg.Listen == nil {
		return s.SecureAddr()
	}
	return s.cfg.Listen.Addr()
}

// SecureAddr returns the address for clients with TLS; nil: there is none.
func (s *Server) SecureAddr() net.Addr {
	if s.cfg.TLS == nil || s.cfg.TLS.Listen == nil {
		return nil
	}
	return s.cfg.TLS.Listen.Addr()
}

// Stats returns the server's metrics.
func (s *Server) Stats() Stats {
	st := s.totals.stats()
	st.Connections = s.clients.count()
	return st
}

// Close refuses new connections, gives pending requests a moment to be answered (at most until ctx
// ends), and closes the connections. Their sessions go on. It returns when all goroutines of the
// server have ended.
func (s *Server) Close(ctx context.Context) error {
	again := s.clients.close()
	var err error
	if !again {
		s.stop()
		err = s.closeListeners()
	}
	late := context.AfterFunc(ctx, func() {
		for _, c := range s.clients.all() {
			c.abort(errLeaving)
			if c.stream != nil {
				c.stream.nc.Close()
			}
		}
	})
	defer late()
	s.work.Wait()
	s.leases.ledger.update()
	s.uncounted()
	s.writers.stop()
	if s.loops != nil {
		s.loops.close()
	}
	return err
}

func (s *Server) closeListeners() error {
	var errs []error
	if s.cfg.Listen != nil {
		errs = append(errs, s.cfg.Listen.Close())
	}
	if s.cfg.TLS != nil && s.cfg.TLS.Listen != nil {
		errs = append(errs, s.cfg.TLS.Listen.Close())
	}
	errs = slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, net.ErrClosed) })
	return errors.Join(errs...)
}

// accept runs a listener whose connections have goroutines.
func (s *Server) accept(l net.Listener, w wrapping) {
	for {
		nc, err := l.Accept()
		if err != nil {
			if s.cannotAccept(l, err) {
				return
			}
			continue
		}
		c := newConn(s, addrOf(nc.RemoteAddr()))
		c.stream = newStream(c, nc, w)
		if !s.welcome(c) {
			nc.Close()
			continue
		}
		s.give(c)
	}
}

// cannotAccept logs the error and waits for a moment, unless the listener is closed.
func (s *Server) cannotAccept(l net.Listener, err error) (closed bool) {
	if s.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
		return true
	}
	// Most likely there are no more file descriptors. Open connections go on.
	if s.notes.due("accept", l.Addr().String()) {
		s.cfg.Logger.Warn("cannot accept connections of clients", "listener", l.Addr().String(),
			"err", err)
	}
	select {
	case <-time.After(100 * time.Millisecond):
		return false
	case <-s.ctx.Done():
		return true
	}
}

// welcome registers a new connection. It returns false if there are too many.
func (s *Server) welcome(c *conn) bool {
	err := s.clients.add(c)
	if err == nil || errors.Is(err, errLeaving) {
		return err == nil
	}
	refused := s.totals.refused.Add(1)
	about := "" // everybody
	if !errors.Is(err, errFull) {
		about = c.remote.String()
	}
	if s.notes.due("limit", about) {
		s.cfg.Logger.Warn("refused a client's connection", "client", c.from(),
			"refused_so_far", refused, "err", err)
	}
	return false
}

// give has a worker serve c.
func (s *Server) give(c *conn) {
	select {
	case s.next <- c:
	default:
		s.work.Go(func() { s.worker(c) })
	}
}

// maxIdleWorkers is the most goroutines that are kept for later connections.
const maxIdleWorkers = 64

// worker serves c, and later connections: a new goroutine's stack would have to grow for each.
func (s *Server) worker(c *conn) {
	for {
		c.serve()
		if s.idle.Add(1) > maxIdleWorkers {
			s.idle.Add(-1)
			return
		}
		select {
		case c = <-s.next:
			s.idle.Add(-1)
		case <-s.ctx.Done():
			return
		}
	}
}

// addrOf returns the IP address in a; the zero Addr if there is none.
func addrOf(a net.Addr) netip.Addr {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap().WithZone("")
	}
	if ap, err := netip.ParseAddrPort(a.String()); err == nil {
		return ap.Addr().Unmap().WithZone("")
	}
	return netip.Addr{}
}
