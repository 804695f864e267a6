package server

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/buildinfo"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/traffic/trafficmetrics"
	"github.com/strata-coord/strata/tiers"
)

// adminAPI holds the handlers of the admin API that need a node. They respond with 503 until then.
type adminAPI struct {
	services      httpapi.Services
	configuration httpapi.Config
	znodes        httpapi.Tree
	locks         httpapi.Locks
	holder        httpapi.Holder
	sessions      httpapi.Sessions
	shards        httpapi.Shards
	requests      *httpapi.Traffic
	limits        httpapi.Limits
	queries       *clusterquery.Service // asks all members, and responds to them
	reloads       reloadChecks
}

func (a *adminAPI) init(s *Server) {
	a.queries = clusterquery.NewService()
	a.requests = httpapi.NewTraffic(s.cfg.LogSlower, s.log)
	a.locks.Clients, a.shards.Locks = &s.clients, &a.locks
	a.locks.Sessions, a.requests.Sessions = &a.sessions, &a.sessions
	a.shards.Stale, a.limits.Routes = s.isStale, s.routePrefixes
	a.configuration.Routes = s.routePrefixes
	a.znodes.Locks, a.znodes.Stopping = &a.holder, s.running.Done()
	a.sessions.Init(a.queries)
	// Let HTTP requests that are delayed by a rate limit occupy at most an eighth of the admin
	// connections.
	a.limits.Init(a.requests, adminConnections()/8, s.log)
	a.requests.Connect(a.queries)
	a.limits.Connect(a.queries)
	a.shards.Connect(a.queries)
	a.locks.Connect(a.queries, func(r *http.Request) []tiers.Identity {
		return s.adminAuth.userIdentities(r)
	})
}

// adminFrontend is the admin handler and its optional listener.
type adminFrontend struct {
	listener  net.Listener                  // nil if disabled
	web       *http.Server                  // nil until the listener is served
	accepting atomic.Pointer[adminListener] // likewise
	handler   atomic.Pointer[http.Handler]  // nil before startAdmin and after close
	mounted   atomic.Bool                   // AdminHandler was called
	waiting   *waiters                      // constant
	monitor   certs.Monitor                 // the TLS connections of the listener
	metrics   trackingRegisterer
}

// AdminHandler returns the handler of the admin API and the console, for an application's own HTTP
// server. It works without Config.AdminListen. To serve it under a prefix:
//
//	mux.Handle("/strata/", http.StripPrefix("/strata", srv.AdminHandler()))
//
// Config.Admin controls access, as on the admin listener. Requests that a reverse proxy forwards
// over loopback count as local, so set AdminConfig.UsersFile in that case. The handler responds
// with 503 before a node is being opened and after Close.
func (s *Server) AdminHandler() http.Handler {
	s.admin.mounted.Store(true)
	s.adminAuth.local.mount(s.log)
	return &s.admin
}

func (a *adminFrontend) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := a.handler.Load(); h != nil {
		(*h).ServeHTTP(w, r)
		return
	}
	delivery.Serve(httpjson.Handler(func(http.ResponseWriter, *http.Request) error {
		return fmt.Errorf("%w: the Strata server is not running", tiers.ErrUnavailable)
	}), w, r)
}

// startAdmin creates the backends and starts the admin API, unless an earlier attempt to open the
// node has done so. The self argument describes a coord.Node, and is nil for an agent.Agent. The
// members argument lists the addresses to which an agent connects.
func (s *Server) startAdmin(
	self *admin.Status, asAgent bool, members []string, node nodeFacts,
) error {
	if s.admin.handler.Load() != nil {
		if (self != nil) != (s.member != nil) || asAgent != (s.agent != nil) {
			return fmt.Errorf("open node: %w: an earlier attempt to open this server used a different role",
				tiers.ErrBadArguments)
		}
		if node.hasCredentials && s.adminAuth.local.loopback == "" {
			return fmt.Errorf("open node: %w: an earlier attempt to open this server had no credentials: use a new server",
				tiers.ErrBadArguments)
		}
		return nil
	}
	s.member, s.agent = nil, nil
	if self != nil {
		self.Version = buildinfo.Read().Version
		s.member = &memberBackend{srv: s, self: *self}
	}
	if asAgent {
		s.agent = &agentBackend{srv: s, members: slices.Clone(members)}
	}
	if err := s.adminAuth.local.issue(&s.cfg, s.admin.listener, node, s.log); err != nil {
		return fmt.Errorf("start the admin API: %w", err)
	}
	h, err := admin.Handler(s.adminConfig())
	if err != nil {
		s.admin.metrics.unregisterAll()
		return fmt.Errorf("start the admin API: %w", err)
	}
	h = forClients(h)
	s.admin.handler.Store(&h)
	if s.member != nil {
		s.work.Go(s.member.pollVoters)
	}
	if s.admin.listener != nil {
		s.serveAdmin(h)
	}
	return nil
}

func (s *Server) adminConfig() admin.Config {
	api := &s.api
	c := admin.Config{
		Status: s.status, Traffic: s.traffic, Command: s.command,
		Live: s.liveErr, Reads: s.readErr,
		Left:   func() { s.finish(coord.ErrLeft) }, // Close waits until the response has been sent
		Access: s.adminAuth.access(s.agent == nil), SecurityWarnings: s.securityWarnings,
		Logger: s.log, Log: s.recentLog,
		Connections: adminConnections(), UploadBytes: s.admin.waiting.uploadBytes,
		MaxBody:   s.admin.waiting.maxBody,
		TakePlace: s.admin.waiting.takePlace, ResponseBytes: s.admin.waiting.responseBytes,

		Services: &api.services, Configuration: &api.configuration,

		Tree: &api.znodes, Sessions: &api.sessions, LockHolder: &api.holder,
		Locks: &api.locks, Shards: &api.shards, Requests: api.requests, Limits: &api.limits,
		Metrics: []prometheus.Collector{
			s.dns.metrics, &api.limits,
			trafficmetrics.New(api.requests.Recorder, api.requests.Advice, s.routePrefixes),
			&httpapi.ShardMetrics{Groups: api.shards.LabeledGroups},
			&httpapi.SessionMetrics{Expired: api.sessions.Expired}, s.logs.collector(),
		},
	}
	if s.cfg.Registerer != nil {
		s.admin.metrics.Registerer = s.cfg.Registerer
		c.Registerer = &s.admin.metrics
	}
	if s.member != nil {
		s.member.configure(&c)
	} else {
		s.agent.configure(&c)
	}
	return c
}

func (s *Server) serveAdmin(h http.Handler) {
	addr := s.admin.listener.Addr()
	s.adminAuth.warnIfRestricted(addr, s.log)
	// There is no limit on a whole request, because a restore waits for the leases of lock holders.
	web := &http.Server{
		ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute,
		MaxHeaderBytes: 64 << 10,
		ErrorLog:       slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
	s.admin.web = web
	var tlsConfig *tls.Config
	if s.adminAuth.certs != nil {
		tlsConfig = s.adminAuth.certs.Config()
	}
	l := newAdminListener(s.admin.listener, tlsConfig, &s.admin.monitor, adminConnections(), s.log)
	web.Handler = l.limitKeepAlive(h, s.admin.waiting)
	web.ConnContext = withConn
	web.ConnState = l.trackIdle
	s.admin.accepting.Store(l)
	s.work.Go(func() {
		if err := web.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.finish(fmt.Errorf("the admin listener at %s failed: %w", addr, err))
		}
		l.wait()
	})
}

// close waits up to a second for responses in flight, such as that to "strata leave", and then
// closes the remaining connections.
func (a *adminFrontend) close(ctx context.Context) error {
	a.handler.Store(nil)
	a.metrics.unregisterAll()
	switch {
	case a.web != nil:
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if a.web.Shutdown(ctx) != nil {
			return a.web.Close()
		}
	case a.listener != nil:
		return a.listener.Close()
	}
	return nil
}

// trackingRegisterer records the collectors that it registers, so that they can be removed from an
// application's registry. Server.lifecycle guards it.
type trackingRegisterer struct {
	prometheus.Registerer
	registered []prometheus.Collector
}

func (r *trackingRegisterer) Register(c prometheus.Collector) error {
	err := r.Registerer.Register(c)
	if err == nil {
		r.registered = append(r.registered, c)
	}
	return err
}

func (r *trackingRegisterer) unregisterAll() {
	for _, c := range r.registered {
		r.Unregister(c)
	}
	r.registered = nil
}

// actsAsMember reports whether the status describes a member. For Role Auto, the result changes
// when the instance gains or loses its vote.
func (s *Server) actsAsMember() bool {
	if s.member == nil || s.agent == nil {
		return s.member != nil
	}
	node := s.member.node.Load()
	return node != nil && node.Status().Role != coord.Agent
}

// routePrefixes returns the prefixes of the cluster's routes, or nil until the node is open.
func (s *Server) routePrefixes() (prefixes []string) {
	switch {
	case !s.attached.Load():
	case s.agent != nil:
		prefixes = s.agent.current().conn.Client.Prefixes()
	default:
		for _, r := range s.member.node.Load().Settings().Routes {
			prefixes = append(prefixes, r.Prefix)
		}
	}
	return prefixes
}

// isStale implements httpapi.Shards.Stale.
func (s *Server) isStale() bool {
	switch {
	case !s.attached.Load():
		return true
	case s.agent != nil:
		client := s.agent.current().conn.Client
		return client.Alone() || client.ReadyErr() != nil
	}
	return s.member.node.Load().ReadOnly()
}

// status implements /v1/status.
func (s *Server) status() (status admin.Status) {
	if s.actsAsMember() {
		status = s.member.status()
	} else {
		status = s.agent.status()
		if node := s.nonVoter(); node != nil { // the node knows which voters it is waiting for
			n := node.Status()
			status.Instance, status.Notices, status.Unfinished = n.Member, n.Notices, n.Unfinished
			if !status.Ready && n.Reason != "" {
				status.Reason = strings.ReplaceAll(n.Reason, "\n", "; ")
			}
		}
	}
	status.UptimeMS, status.Files = time.Since(s.started).Milliseconds(), s.cfg.FileSync.Status()
	status.FailingRegistrations = s.failingRegistrations()
	if s.agent != nil {
		status.ClusterAddresses = s.agent.clusterAddresses()
	}
	status.Unfinished = append(status.Unfinished, s.failedReloads()...)
	status.ExpiringCertificates, status.Throttled = s.expiringCertificates(), s.throttledWork()
	if clients := s.clients.Load(); clients != nil {
		c := clients.Stats()
		status.Connections, status.Outstanding = c.Connections, c.Outstanding
	}
	return status
}

// readErr implements /readyz?for=reads.
func (s *Server) readErr() error {
	if s.agent == nil {
		return errors.New("a member has no cache")
	}
	return s.agent.readErr()
}

// traffic returns the counters of the client listener.
func (s *Server) traffic() admin.Traffic {
	clients := s.clients.Load()
	if clients == nil {
		return admin.Traffic{}
	}
	c := clients.Stats()
	return admin.Traffic{Received: c.Received, Sent: c.Sent, Refused: c.Refused, Dropped: c.Dropped}
}

// command runs a command of ZooKeeper's AdminServer.
func (s *Server) command(name string, arg func(string) string) (json.Marshaler, error) {
	clients := s.clients.Load()
	if clients == nil {
		return nil, errStarting
	}
	return clients.Command(name, arg)
}

// certificates lists the loaded TLS certificates and their expiry times. The arguments describe the
// certificate and the CA for connections to members, and whether this node uses them as a "member"
// or an "agent".
func (s *Server) certificates(role string, cert, ca time.Time) []admin.Certificate {
	list := []admin.Certificate{{Use: role, Expires: cert}, {Use: "member_ca", Expires: ca}}
	if c := s.zkAuth.certs; c != nil {
		cert, ca := c.Expiry()
		list = append(list, admin.Certificate{Use: "client", Expires: cert},
			admin.Certificate{Use: "client_ca", Expires: ca})
	}
	if c := s.adminAuth.certs; c != nil {
		cert, ca := c.Expiry()
		list = append(list, admin.Certificate{Use: "admin", Expires: cert},
			admin.Certificate{Use: "admin_ca", Expires: ca})
	}
	return slices.DeleteFunc(list, func(c admin.Certificate) bool { return c.Expires.IsZero() })
}

// forClients makes requests fail instead of waiting while the node is starting, so that their
// clients can try another member.
func forClients(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r.WithContext(sideband.ForClient(r.Context())))
	})
}
