package server

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/agent/agentconn"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/tiers"
)

// OpenNode opens a node with [coord.Open] and serves it. The admin API is available from the start
// of the call, so probes and "strata status" work while a large data directory loads. DNS queries
// for services get SERVFAIL meanwhile. The server owns the node and closes it in [Server.Close].
//
// OpenNode replaces cfg.Traffic with the server's, and provides defaults for
// Logger, ClientAddress, MaxTxn and MaxAgents. If coord.Open fails, /readyz reports the error, and
// the call may be repeated with the same role. After any other error, close the server.
func (s *Server) OpenNode(ctx context.Context, cfg coord.Config) (*coord.Node, error) {
	ctx, end, err := s.beginOpen(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	isMember := cfg.Role != coord.Agent && cfg.Role != coord.Auto
	self := admin.Status{
		Member: cfg.Name, Role: string(cmp.Or(cfg.Role, coord.Voter)), Address: cfg.Bind,
		Routes: slices.Clone(cfg.InitialRoutes),
	}
	if len(cfg.Routes) > 0 {
		self.Routes = slices.Clone(cfg.Routes)
	}
	if err := s.startEarlyListeners(&self, !isMember, cfg.Join, factsOfConfig(&cfg)); err != nil {
		return nil, err
	}
	s.completeNodeConfig(&cfg)
	s.member.openErr.Store(nil) // /readyz must not report the error of an earlier attempt
	node, err := coord.Open(ctx, cfg)
	if err != nil {
		s.member.openErr.Store(&err)
		return nil, err
	}
	s.closeNode = node.Close
	s.peerPortWarning.Store(peerPortWarning(node, &cfg))
	if err := s.attachNode(node); err != nil {
		return nil, err
	}
	return node, nil
}

func (s *Server) completeNodeConfig(cfg *coord.Config) {
	cfg.Traffic = gate.Sink{Sink: s.api.requests.Sink, Gate: s.api.limits.Gate}
	if cfg.Role == coord.Auto {
		s.api.requests.SeparateAgents()
	}
	cfg.Logger = s.logs.loggerForNode(cfg.Logger)
	cfg.SuperUsers = slices.Concat(cfg.SuperUsers, s.cfg.SuperUsers)
	cfg.RefuseAnonymous = cfg.RefuseAnonymous || len(s.cfg.ZK.EnforceAuthSchemes) > 0
	cfg.MaxTxn = cmp.Or(cfg.MaxTxn, 2*int(s.cfg.ZK.MaxFrame))
	if l := s.admin.listener; l != nil && cfg.AdminURL == "" {
		cfg.AdminURL = "http://" + l.Addr().String()
		if s.adminAuth.certs != nil {
			cfg.AdminURL = "https://" + l.Addr().String()
		}
	}
	s.admin.waiting.fitMemory(cfg.MemoryLimit) // with Role Auto, the node may not report it yet
	if files, known := openFiles(); known {
		cfg.MaxAgents = cmp.Or(cfg.MaxAgents, maxAgentsFor(files))
	}
	if l := cmp.Or(s.zkListener, s.zkTLSListener); l != nil && cfg.ServerSpec == "" {
		s.defaultsClientAddress = cfg.ClientAddress == ""
		cfg.ClientAddress = cmp.Or(cfg.ClientAddress, l.Addr().String())
	}
}

// OpenAgent is like [Server.OpenNode] for [agent.Open]. It replaces cfg.Traffic and provides a
// default for Logger. If agent.Open fails, /readyz reports the error, and the call may be repeated.
func (s *Server) OpenAgent(ctx context.Context, cfg agent.Config) (*agent.Agent, error) {
	ctx, end, err := s.beginOpen(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	if err := s.startEarlyListeners(nil, true, cfg.Members, factsOfAgentConfig(&cfg)); err != nil {
		return nil, err
	}
	cfg.Traffic, cfg.Logger = s.api.requests.Sink, s.logs.loggerForNode(cfg.Logger)
	a, err := agent.Open(ctx, cfg)
	if err != nil {
		s.agent.openErr.Store(&err)
		return nil, err
	}
	s.closeNode = a.Close
	if err := s.attachAgent(a); err != nil {
		return nil, err
	}
	return a, nil
}

// beginOpen takes the lifecycle lock for opening a node, and returns a context that Close cancels
// and a function that releases the lock.
func (s *Server) beginOpen(ctx context.Context) (_ context.Context, end func(), _ error) {
	s.lifecycle.Lock()
	switch {
	case s.stopping():
		s.lifecycle.Unlock()
		return nil, nil, fmt.Errorf("open node: the server is closed: %w", net.ErrClosed)
	case s.attached.Load():
		s.lifecycle.Unlock()
		return nil, nil, fmt.Errorf("open node: %w: the server already has a node",
			tiers.ErrBadArguments)
	}
	ctx, cancel := context.WithCancel(ctx)
	unlink := context.AfterFunc(s.running, cancel)
	return ctx, func() {
		unlink()
		cancel()
		s.lifecycle.Unlock()
	}, nil
}

// startEarlyListeners starts the admin API and DNS, which respond while the node is opening. Its
// arguments are those of startAdmin.
func (s *Server) startEarlyListeners(
	self *admin.Status, asAgent bool, members []string, node nodeFacts,
) error {
	if err := s.startAdmin(self, asAgent, members, node); err != nil {
		return err
	}
	return s.startDNS()
}

// adopt starts serving a node that the application has opened and will close itself.
func (s *Server) adopt(node Node) error {
	s.lifecycle.Lock()
	defer s.lifecycle.Unlock()
	s.api.requests.ListenersOnly.Store(true)
	if n, ok := node.(*coord.Node); ok && n != nil {
		if port, ok := entryOf(n).Startup.(apptier.PeerPort); ok && len(s.cfg.ZK.EnforceAuthSchemes) > 0 {
			if err := port.RefuseAnonymous(); err != nil {
				return fmt.Errorf("start server: Config.ZK.EnforceAuthSchemes: %w", err)
			}
		}
		s.logs.nodeOutput.Store(entryOf(n).Log.Output)
		if g := defaultGateOf(n); g != nil {
			s.api.limits.Share(g)
		}
		status := n.Status()
		self := admin.Status{Member: n.Name(), Role: string(status.Role), Address: status.Address}
		if err := s.startEarlyListeners(&self, agentconn.Of(n) != nil, nil, factsOfNode(n)); err != nil {
			return err
		}
		return s.attachNode(n)
	}
	if a, ok := node.(*agent.Agent); ok && a != nil {
		s.logs.nodeOutput.Store(entryOf(a).Log.Output)
		if err := s.startEarlyListeners(nil, true, nil, factsOfNode(a)); err != nil {
			return err
		}
		return s.attachAgent(a)
	}
	return fmt.Errorf("start server: %w: the node must be a non-nil *coord.Node or *agent.Agent, got %T", tiers.ErrBadArguments, node)
}

// defaultGateOf returns the gate with which a voter or replica enforces the cluster's rate limits.
// It returns nil for other roles, and if another server has opened the node.
func defaultGateOf(n *coord.Node) *gate.Gate {
	if m, ok := entryOf(n).Startup.(gate.Owner); ok {
		return m.DefaultGate()
	}
	return nil
}

func (s *Server) attachNode(node *coord.Node) error {
	s.member.node.Store(node)
	s.admin.waiting.fitMemory(node.Memory().Limit)
	if s.agent != nil {
		return s.attachAgent(node)
	}
	s.watchNode(node.Done())
	own := ownNode{node, &s.member.ownWatches}
	s.api.locks.Start(httpapi.MemberContenders(node))
	table := node.Sessions()
	s.api.holder.Start(s.running, node, table.(tiers.SafeSessions), table.(sideband.LeaseRenewer))
	s.api.limits.Start(waitingNode{own})
	return s.attach(attachment{tree: node, own: own, dir: cmp.Or(s.cfg.Dir, node.Disk().Dir)})
}

func (s *Server) attachAgent(owner agentOwner) error {
	a := &agentNode{owner, agentconn.Of(owner)}
	s.agent.node.Store(a)
	s.watchNode(a.Done())
	s.api.locks.Start(httpapi.AgentContenders(tally.Below(a.Tier())))
	s.api.holder.Start(s.running, owner, a.conn.Sessions(), a.conn.Client)
	s.api.limits.Gate.Behind(a.conn.From)
	s.api.limits.Start(owner)
	return s.attach(attachment{tree: owner, own: owner, dir: cmp.Or(s.cfg.Dir, a.conn.Dir())})
}

// attachment holds the parts of a member or an agent that the server's listeners need.
type attachment struct {
	tree config.Node        // serves requests on behalf of clients
	own  discoveryhttp.Node // serves the server's own reads and watches
	dir  string             // empty if registrations and shard groups are not stored
}

// attach starts every component that needs a node. shutDown stops them.
func (s *Server) attach(a attachment) error {
	s.attached.Store(true)
	s.api.sessions.Start(a.tree)
	entry := apptier.EntryOf(a.tree.Tier())
	s.logs.node.Store(entry.Log)
	s.useTurns(entry.Turns)
	s.api.queries.Start(entry.Cluster)
	s.api.configuration.Start(s.running, a.tree)
	s.api.znodes.Start(a.tree)
	s.api.shards.Start(tally.Below(a.tree.Tier()))
	if s.member != nil {
		s.work.Go(func() { s.api.shards.Remember(s.running, a.dir, s.log) })
	}
	var storage discoveryhttp.Storage
	if a.dir != "" {
		storage = discoveryhttp.Storage{Dir: filepath.Join(a.dir, "registrations"), Logger: s.log}
	}
	var users [][]tiers.Identity
	if s.agent == nil {
		users = s.adminAuth.allIdentities()
	}
	err := s.api.services.Start(discoveryhttp.Config{
		Node: a.own, Options: s.discoveryOptions(), Storage: storage,
	}, users)
	if err != nil {
		return err
	}
	s.cfg.FileSync.Start(a.own)
	if err := s.serveZK(a.tree, a.dir); err != nil {
		return err
	}
	return s.serveDNS(a.own)
}
