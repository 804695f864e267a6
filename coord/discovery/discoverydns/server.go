package discoverydns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/tiers"
)

// Config configures a [Server].
type Config struct {
	// Services provides the services to serve. It must stay open while the Server is in use. If it
	// is nil, queries wait for [Server.SetServices].
	Services *catalog.Catalog
	// Domain is the DNS zone that contains the service names. The default is "services.strata".
	Domain string
	// TTL is how long clients may cache a response, rounded down to whole seconds. The default is
	// 5s. A negative value disables caching.
	TTL time.Duration
	// Zone is the clients' availability zone, whose instances are preferred as with
	// [discovery.InZone]. A query name can specify a different zone. If it is empty, no zone is
	// preferred.
	Zone string
	// NameServers lists the names in the domain's NS records, which should match the delegation in
	// the parent domain. The default is "ns" within Domain, which resolves to the address that the
	// client contacted.
	NameServers []string
	// Rate limits the UDP responses per second to each non-loopback client. Queries over the limit
	// get a truncated response, which makes the client retry over TCP. The default is 1000. A
	// negative value disables the limit.
	Rate int
	// Ready is called for each query until it first returns nil. Until then, queries get SERVFAIL
	// without waiting, so that clients try another server. If Ready is nil, the server is ready
	// immediately.
	Ready func() error
	// Failed, if not nil, is called when the server stops because of an error.
	Failed func(error)
	Logger *slog.Logger // if nil, nothing is logged
}

const (
	defaultDomain = "services.strata"
	defaultTTL    = 5 * time.Second
	// maxUDP limits UDP responses to other machines, in bytes. It avoids IP fragmentation and
	// bounds the amplification of queries with a forged source address.
	maxUDP = 1232
	// maxLoopbackUDP limits UDP responses to loopback clients, for which fragmentation and
	// amplification attacks are no concern. It is the largest UDP payload of IPv4.
	maxLoopbackUDP = 65507
	// shutdownTimeout is how long Close waits for queries in progress.
	shutdownTimeout = time.Second
)

// Server is an authoritative DNS server for the services of a catalog. It is safe for concurrent
// use.
type Server struct {
	cfg     Config
	domain  string   // fully qualified, in lower case
	ttl     uint32   // seconds
	servers []string // fully qualified names of the domain's name servers
	rates   *rates
	hosts   *hostCache
	ctx     context.Context // canceled by Close
	stop    context.CancelFunc

	services    atomic.Pointer[catalog.Catalog] // nil until hasServices is closed
	hasServices chan struct{}
	expired     context.Context // already canceled, for attempts that must not wait

	began   atomic.Bool // Ready has returned nil
	index   atomic.Pointer[index]
	held    atomic.Int64      // number of held queries
	codes   [24]atomic.Uint64 // number of responses, by response code
	limited atomic.Uint64     // number of queries over Config.Rate

	// udp and tcp are nil if the Server was created by New.
	udp  *dns.Server
	tcp  net.Listener
	work sync.WaitGroup
}

var _ dns.Handler = (*Server)(nil)

// New returns a Server that does not listen, for use as a handler in the application's own DNS
// server. The caller must call Close. New fails with strata.ErrBadArguments if the domain or a name
// server's name is invalid.
func New(cfg Config) (*Server, error) {
	cfg.Domain = cmp.Or(cfg.Domain, defaultDomain)
	domain := lower(dns.Fqdn(cfg.Domain))
	if !isHost(domain) {
		return nil, fmt.Errorf("dns: invalid domain %q: want a name such as %s: %w", cfg.Domain,
			defaultDomain, tiers.ErrBadArguments)
	}
	servers, err := serversOf(cfg.NameServers, domain)
	if err != nil {
		return nil, err
	}
	cfg.Rate = cmp.Or(cfg.Rate, defaultRate)
	cfg.TTL = cmp.Or(cfg.TTL, defaultTTL)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	s := &Server{
		cfg: cfg, domain: domain, ttl: uint32(max(cfg.TTL, 0) / time.Second),
		servers: servers, rates: newRates(cfg.Rate), hosts: newHostCache(cfg.Logger),
		hasServices: make(chan struct{}),
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	s.expired = expired
	s.SetServices(cfg.Services)
	return s, nil
}

// SetServices provides the services of a Server that was started without Config.Services. This lets
// the Server respond while its node is still connecting to the cluster: a query for a service waits
// up to two seconds for this call, and then gets SERVFAIL. SetServices has no effect if the Server
// already has services.
func (s *Server) SetServices(services *catalog.Catalog) {
	if services != nil && s.services.CompareAndSwap(nil, services) {
		close(s.hasServices)
	}
}

// Listen starts a Server on addr, over both UDP and TCP. With port 0, both use the same free port.
func Listen(addr string, cfg Config) (*Server, error) {
	tcp, udp, err := Ports(context.Background(), addr)
	if err != nil {
		return nil, fmt.Errorf("dns: %w", err)
	}
	s, err := Serve(tcp, udp, cfg)
	if err != nil {
		return nil, errors.Join(err, tcp.Close(), udp.Close())
	}
	return s, nil
}

// Ports opens TCP and UDP sockets on the same address, for use with [Serve].
func Ports(ctx context.Context, addr string) (net.Listener, net.PacketConn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, nil, err
	}
	var c net.ListenConfig
	for try := 1; ; try++ {
		tcp, err := netlisten.Listen(ctx, c, addr)
		if err != nil {
			return nil, nil, err
		}
		same := addr
		if at, ok := tcp.Addr().(*net.TCPAddr); ok {
			same = net.JoinHostPort(host, strconv.Itoa(at.Port))
		}
		udp, err := c.ListenPacket(ctx, "udp", same)
		if err == nil {
			return tcp, udp, nil
		}
		err = errors.Join(err, tcp.Close())
		if port != "0" || try == 10 { // with port 0, retry until a port is free for both protocols
			return nil, nil, err
		}
	}
}

// Serve starts a Server on the given sockets. On success, the Server owns them.
func Serve(tcp net.Listener, udp net.PacketConn, cfg Config) (*Server, error) {
	s, err := New(cfg)
	if err != nil {
		return nil, err
	}
	s.tcp = newLimited(tcp)
	s.work.Go(s.acceptStreams)

	started, ended := make(chan struct{}), make(chan struct{})
	s.udp = &dns.Server{
		PacketConn: udp, UDPSize: maxUDP, Handler: s, MsgAcceptFunc: s.accept,
		NotifyStartedFunc: func() { close(started) },
	}
	s.work.Go(func() {
		defer close(ended)
		if err := s.udp.ActivateAndServe(); err != nil && s.ctx.Err() == nil {
			s.cfg.Logger.Error("DNS server stopped unexpectedly", "err", err)
			if s.cfg.Failed != nil {
				s.cfg.Failed(fmt.Errorf("dns: %w", err))
			}
		}
	})
	select {
	case <-started: // a dns.Server can be shut down only after it has started
	case <-ended:
	}
	return s, nil
}

// accept validates the header of a query, and counts the queries that it rejects.
func (s *Server) accept(h dns.Header) dns.MsgAcceptAction {
	action := dns.DefaultMsgAcceptFunc(h)
	switch action {
	case dns.MsgReject:
		s.codes[dns.RcodeFormatError].Add(1)
	case dns.MsgRejectNotImplemented:
		s.codes[dns.RcodeNotImplemented].Add(1)
	}
	return action
}

// Addr returns the address that the server listens on, or nil if it was created by [New].
func (s *Server) Addr() net.Addr {
	if s.tcp == nil {
		return nil
	}
	return s.tcp.Addr()
}

// Close stops the server. It closes the TCP connections, and responds with SERVFAIL to the UDP
// queries that are waiting for a service. It waits up to one second for queries in progress.
func (s *Server) Close() error {
	s.stop()
	s.hosts.close()
	if s.tcp == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	_ = s.tcp.Close()
	_ = s.udp.ShutdownContext(ctx) // fails only if the server has already stopped, or on timeout
	s.work.Wait()
	return nil
}

// ready returns an error until Config.Ready has succeeded once.
func (s *Server) ready() error {
	if s.began.Load() {
		return nil
	}
	if s.cfg.Ready != nil {
		if err := s.cfg.Ready(); err != nil {
			return err
		}
	}
	s.began.Store(true)
	return nil
}

// Answers returns the number of responses sent, by response code, such as "NOERROR" and "NXDOMAIN".
func (s *Server) Answers() map[string]uint64 {
	counts := make(map[string]uint64, len(s.codes))
	for code := range s.codes {
		if n := s.codes[code].Load(); n > 0 || code <= dns.RcodeRefused {
			counts[codeName(code)] = n
		}
	}
	return counts
}

// Limited returns the number of queries that exceeded [Config.Rate] and got a truncated response.
func (s *Server) Limited() uint64 { return s.limited.Load() }

func codeName(code int) string {
	if code == dns.RcodeBadVers { // shares its number with BADSIG
		return "BADVERS"
	}
	return dns.RcodeToString[code]
}

// ServeDNS implements dns.Handler.
func (s *Server) ServeDNS(w dns.ResponseWriter, q *dns.Msg) {
	size, udp := dns.MaxMsgSize, w.LocalAddr().Network() == "udp"
	if udp {
		if !s.rates.allow(w.RemoteAddr()) {
			s.limited.Add(1)
			m := new(dns.Msg).SetReply(q) // no longer than the query
			m.Truncated = true
			s.logSendError(w, w.WriteMsg(m))
			return
		}
		size = udpSize(q, w.RemoteAddr())
	}
	m, held := s.begin(q, w)
	if held {
		defer s.release()
		s.await(m)
	}
	s.codes[m.Rcode].Add(1)
	err := m.send(size)
	if err != nil && udp && size > maxUDP { // some systems limit datagrams, macOS to 9 KiB
		err = m.send(maxUDP)
	}
	s.logSendError(w, err)
}

// udpSize returns the size limit of the UDP response to a query.
func udpSize(q *dns.Msg, client net.Addr) int {
	opt := q.IsEdns0()
	if opt == nil {
		return dns.MinMsgSize
	}
	limit := maxUDP
	if ipOf(client).IsLoopback() {
		limit = maxLoopbackUDP
	}
	return min(max(dns.MinMsgSize, int(opt.UDPSize())), limit)
}

// logSendError logs a failure to send a response.
func (s *Server) logSendError(w clientConn, err error) {
	if err != nil && s.ctx.Err() == nil {
		s.cfg.Logger.Debug("cannot send DNS response", "to", w.RemoteAddr(), "err", err)
	}
}
