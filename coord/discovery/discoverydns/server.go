package discoverydns

import (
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
	"github.com/strata-coord/strata/tiers"
)

// Config says what a Server answers. Services is required.
type Config struct {
	// Services are those that can be found. They must stay open.
	Services *catalog.Catalog
	// Domain has the names of the services. Default "services.strata".
	Domain string
	// TTL is for how long clients may keep an answer, in whole seconds. Default 5s; negative: not
	// at all.
	TTL time.Duration
	// Zone is that of the callers: they get instances of their own zone first, as with
	// [discovery.InZone]. Names can say another one. Empty: none.
	Zone string
	// NameServers are the names by which the parent domain leads resolvers to this server, and to
	// others like it: the domain's NS records. Default: "ns" in the domain, which has the address
	// at which the client has asked.
	NameServers []string
	// Rate is how many answers a second a client on another machine gets over UDP. For more it is
	// told to ask over TCP. Default 1000; negative: no limit.
	Rate int
	// Ready is asked until it first returns nil. Before that, the services are not known, and
	// clients are told to ask another server. Nil: they are.
	Ready func() error
	// Failed is told when the server ends by itself. May be nil.
	Failed func(error)
	Logger *slog.Logger // if nil, nothing is logged
}

const (
	defaultDomain = "services.strata"
	defaultTTL    = 5 * time.Second
	// maxUDP limits UDP responses to other machines, in bytes. It avoids IP fragmentation and
	// bounds the amplification of queries with a forged source address.
	maxUDP = 1232
	// maxLoopbackUDP is the limit for loopback clients, where neither concern applies. It is the
	// largest UDP payload of IPv4.
	maxLoopbackUDP = 65507
	// queryTimeout is how long a query waits for a service to load. Clients usually wait longer.
	queryTimeout = 2 * time.Second
	// maxOpen bounds the questions without an answer. Only those that wait for a service add up.
	maxOpen = 4096
	// farewell bounds how long Close waits for answers under way.
	farewell = time.Second
)

// Server answers questions of DNS. Its methods may be called concurrently.
type Server struct {
	cfg     Config
	domain  string   // in lower case, with a dot at its end
	ttl     uint32   // seconds
	servers []string // the names of the domain's servers, with a dot at their ends
	rates   *rates
	hosts   *hostCache
	ctx     context.Context // ends with Close
	stop    context.CancelFunc

	began   atomic.Bool // Ready has returned nil
	index   atomic.Pointer[index]
	open    atomic.Int64      // questions without an answer
	codes   [24]atomic.Uint64 // answers by their code
	limited atomic.Uint64     // answers beyond Config.Rate

	udp, tcp *dns.Server // nil for New
	work     sync.WaitGroup
}

var _ dns.Handler = (*Server)(nil)

// New returns a Server without a port: a handler for a DNS server of the program's own. Callers
// must call Close. Error: tiers.ErrBadArguments.
func New(cfg Config) (*Server, error) {
	if cfg.Domain == "" {
		cfg.Domain = defaultDomain
	}
	domain := lower(dns.Fqdn(cfg.Domain))
	if !isHost(domain) {
		return nil, fmt.Errorf("dns: %q is no domain: want one like %s: %w", cfg.Domain,
			defaultDomain, tiers.ErrBadArguments)
	}
	servers, err := serversOf(cfg.NameServers, domain)
	if err != nil {
		return nil, err
	}
	if cfg.Rate == 0 {
		cfg.Rate = defaultRate
	}
	if cfg.TTL == 0 {
		cfg.TTL = defaultTTL
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{
		cfg: cfg, domain: domain, ttl: uint32(max(cfg.TTL, 0) / time.Second),
		servers: servers, rates: newRates(cfg.Rate), hosts: newHostCache(cfg.Logger),
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s, nil
}

// Listen answers at an address, over UDP and TCP. With port 0, both get the same free one.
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

// Ports opens an address for TCP and UDP.
func Ports(ctx context.Context, addr string) (net.Listener, net.PacketConn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, nil, err
	}
	var c net.ListenConfig
	for try := 1; ; try++ {
		tcp, err := c.Listen(ctx, "tcp", addr)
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
		if port != "0" || try == 10 { // another free one may be free for both
			return nil, nil, err
		}
	}
}

// Serve answers at open ports, which the Server then owns.
func Serve(tcp net.Listener, udp net.PacketConn, cfg Config) (*Server, error) {
	s, err := New(cfg)
	if err != nil {
		return nil, err
	}
	s.tcp = &dns.Server{
		Listener: newLimited(tcp), ReadTimeout: idleTime,
		IdleTimeout: func() time.Duration { return idleTime },
		// Closing a connection after a number of queries would drop the pipelined ones.
		MaxTCPQueries: -1,
	}
	s.udp = &dns.Server{PacketConn: udp, UDPSize: maxUDP}
	for _, d := range []*dns.Server{s.tcp, s.udp} {
		started := make(chan struct{})
		d.Handler, d.NotifyStartedFunc = s, func() { close(started) }
		d.MsgAcceptFunc = s.accept
		ended := make(chan struct{})
		s.work.Go(func() {
			defer close(ended)
			if err := d.ActivateAndServe(); err != nil && s.ctx.Err() == nil {
				s.cfg.Logger.Error("the DNS server has ended", "err", err)
				if s.cfg.Failed != nil {
					s.cfg.Failed(fmt.Errorf("dns: %w", err))
				}
			}
		})
		select {
		case <-started: // only then it can be shut down
		case <-ended:
		}
	}
	return s, nil
}

// accept looks at the header of a question, and counts those that are refused for it.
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

// Addr is where the server answers; nil for New.
func (s *Server) Addr() net.Addr {
	if s.tcp == nil {
		return nil
	}
	return s.tcp.Listener.Addr()
}

// Close ends the server. What is being answered has a second.
func (s *Server) Close() error {
	s.stop()
	s.hosts.close()
	if s.tcp == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), farewell)
	defer cancel()
	// Errors: it has ended already, or a client takes no answer.
	_ = s.tcp.ShutdownContext(ctx)
	_ = s.udp.ShutdownContext(ctx)
	s.work.Wait()
	return nil
}

// ready returns why the services are not known yet.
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

// Answers counts the answers by their code, such as "NOERROR" and "NXDOMAIN".
func (s *Server) Answers() map[string]uint64 {
	counts := make(map[string]uint64, len(s.codes))
	for code := range s.codes {
		if n := s.codes[code].Load(); n > 0 || code <= dns.RcodeRefused {
			counts[codeName(code)] = n
		}
	}
	return counts
}

// Limited counts the answers beyond [Config.Rate], in which clients were told to ask over TCP.
func (s *Server) Limited() uint64 { return s.limited.Load() }

func codeName(code int) string {
	if code == dns.RcodeBadVers { // another one has the same number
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
	m := s.reply(q, w)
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
func (s *Server) logSendError(w dns.ResponseWriter, err error) {
	if err != nil && s.ctx.Err() == nil {
		s.cfg.Logger.Debug("cannot send DNS response", "to", w.RemoteAddr(), "err", err)
	}
}
