package coord

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/internal/fanout"
	"github.com/strata-coord/strata/internal/agent/agentconn"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/logqueue"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/simhook"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Node is the application's handle on a cluster: a member or an agent, depending on Config.Role. It
// is safe for concurrent use.
//
// Every node provides the whole tree and sessions, so the lock, discovery and configuration
// packages accept any Node. On an agent, methods that require a member return [ErrNotMember], or
// the zero value if they have no error result. An instance with Role Auto that has no vote forwards
// cluster operations, such as [Node.Backup] and [Node.ChangeRoutes], to a voter. Methods that
// describe the local member, such as [Node.Metrics], behave as on an agent.
type Node struct {
	locals //nolint:unused // apptier.Local finds it through an interface

	name    string
	log     *slog.Logger
	logs    *logqueue.Log
	spans   *logqueue.Tracer // nil without Config.Tracer
	backend backend          // immutable after Open

	names    *resolver.Resolver
	entry    *apptier.Entry
	meter    *tally.Meter
	tier     tiers.Tier // serves all routes; wrapped by meter if requests are counted
	sessions tiers.SafeSessions
	own      *session.Keeper // holds the application's own sessions

	sessionTimeout time.Duration // Config.SessionTimeout
	deployed       atomic.Bool   // DeployErr has returned nil

	running  context.Context // canceled during shutdown
	stop     context.CancelFunc
	stopping shutdownState
}

// locals is embedded under this name, so that it does not become an exported field.
type locals = apptier.Locals //nolint:unused // see the field

// backend is the role-specific implementation of a Node: a member, an agentNode or an autoNode.
type backend interface {
	apptier.Startup
	// agentConn returns the connection through which the application reaches a member, or nil.
	agentConn() *agentconn.Conn
	// access returns the tier and the session table that the application uses. They do not change
	// during the node's lifetime.
	access() (tiers.Tier, tiers.SafeSessions)
	ready(ctx context.Context) error
	readyErr() error
	quorumLost() bool
	addr() net.Addr // the peer listener's address, or nil if there is none
	zxid() tiers.Zxid
	settings() ClusterSettings
	configuration() string
	outcomeOf(ctx context.Context, session tiers.SessionID, request tiers.RequestID,
		sent time.Time, settle bool) (tiers.Outcome, error)
	login(who tiers.Identity, password string) (logout func())
	status() Status
	// addStats fills in the fields of Node.Stats that depend on the role.
	addStats(*Stats)
	// shutdown stops the backend's components as steps of s, and returns when all steps have
	// finished. A graceful shutdown also notifies the other members, for as long as ctx allows.
	shutdown(ctx context.Context, s *shutdownSteps, orderly bool) error
}

// ErrNotMember indicates that an operation that requires a member was called on an agent.
var ErrNotMember = ctxerr.NewResult("this node is not a member of the cluster: send the request to a member")

// Open starts a node with the role given in cfg.Role. The caller must close the node.
//
// Open does not wait for the cluster. The application's first calls do, within their context, and
// then report what the node is waiting for, as [Node.Ready] does.
//
// For a member, Open returns as soon as the member can serve requests that need no quorum, such as
// those of service discovery. It fails if cfg is invalid or the address
// is in use, or with [ErrForeignDir], [ErrZooKeeperData], [ErrCorruptDir], [ErrLostState],
// [ErrDirInUse], [ErrOtherName], [ErrLeft], [ErrNameTaken], [ErrOldProgram], [ErrNoTier],
// [ErrJoinRequired], [ErrKeyFile], [ErrNoKey] or [ErrCertificateFile].
//
// For an agent, Open returns immediately and connects in the background. It fails if cfg is
// invalid, or with [ErrKeyFile] or [ErrCertificateFile].
func Open(ctx context.Context, cfg Config) (*Node, error) {
	if err := ctxerr.Of(ctx); err != nil {
		return nil, fmt.Errorf("coord: open a node: %w", err)
	}

	n := &Node{stopping: shutdownState{done: make(chan struct{})}}
	n.running, n.stop = context.WithCancel(context.Background())
	cfg.queries, cfg.turns = new(fanout.Responder), turns.NewNode()
	if s, ok := cfg.Traffic.(gate.Sink); ok {
		cfg.Traffic, cfg.serverGate = s.Sink, s.Gate
	}
	n.logs = logqueue.Open(cfg.Logger)
	cfg.Logger = n.logs.Logger
	n.spans = logqueue.OpenTracer(&cfg.Tracer, cfg.Logger)
	n.names = cfg.openResolver()

	// A backend is returned even after an error, so that Abort can release what it has opened.
	var err error
	switch cfg.Role {
	case Agent:
		n.backend, err = openAgentNode(&cfg)
	case Auto:
		n.backend, err = openAutoNode(ctx, &cfg)
	default:
		n.backend, err = openMember(ctx, &cfg)
	}
	n.name, n.log = cfg.Name, cfg.Logger
	if err != nil {
		return nil, errors.Join(err, n.Abort())
	}
	cfg.warnAboutPlatform(runtime.GOOS)

	n.meter = tally.New(tally.Config{Tag: cfg.Tag, Sink: cfg.Traffic, Sums: true,
		Tracer: cfg.Tracer, Kind: spanKindOf(cfg.Role)})
	n.tier, n.sessions = n.backend.access()
	n.entry = &apptier.Entry{
		Node: n, Conn: n.backend.agentConn(), Startup: n.backend, Log: n.logs,
		Turns: cfg.turns, ExpiringAgents: n.expiringAgents,
	}
	if cfg.Role != Agent {
		n.entry.Cluster = queryCluster{cfg.queries, n}
	}
	n.tier, n.sessionTimeout = n.entry.Over(simhook.Tier(cfg.Network, n.tier)), cfg.SessionTimeout
	if cfg.countsRequests() {
		n.tier = n.meter.Over(n.tier)
	}

	n.entry.Sessions = n.sessionDirectory
	own := sessioninfo.Label(n.sessions, describeProcess(&cfg, n.backend))
	n.own = session.NewKeeper("node "+n.name, n.tier, simhook.Sessions(cfg.Network, own), n.log)
	n.sessions = hostedSessions(n)
	return n, nil
}

// memberOf returns the member that currently runs in n, or nil if there is none.
//
// No field or method of Node mentions the type member. The compiler instantiates all generic types
// that an imported type can reach, which would add a second to the build of every package that uses
// a Node.
func memberOf(n *Node) *member {
	switch b := n.backend.(type) {
	case *member:
		return b
	case *autoNode:
		return b.member()
	}
	return nil
}

// asMember returns the member that executes the named cluster operation. It fails if ctx is done,
// and with ErrNotMember if the node has no member.
func asMember(ctx context.Context, n *Node, what string) (*member, error) {
	if err := ctxerr.Of(ctx); err != nil {
		return nil, fmt.Errorf("coord: %s: %w", what, err)
	}
	if m := memberOf(n); m != nil {
		return m, nil
	}
	return nil, fmt.Errorf("coord: %s: %w", what, ErrNotMember)
}

// fromMember returns the result of get for the node's member, or the zero value if the node runs no
// member.
func fromMember[T any](n *Node, tell func(*member) T) (none T) {
	if m := memberOf(n); m != nil {
		return tell(m)
	}
	return none
}

// Name returns the node's name.
func (n *Node) Name() string { return n.name }

var (
	_ apptier.Listener          = (*Node)(nil)
	_ apptier.DiscoveryReporter = (*Node)(nil)
)

// Addr returns the address on which the node listens for other members. It returns nil on an agent.
func (n *Node) Addr() net.Addr { return n.backend.addr() }

// Tier returns the low-level interface to the whole tree. It dispatches each request to the tier
// that the cluster's routes assign to its path.
func (n *Node) Tier() tiers.Tier { return n.tier }

// Sessions returns the node's session table. Most applications use [Node.Session] instead.
func (n *Node) Sessions() tiers.Sessions { return n.sessions }

// Zxid returns the last transaction ID of the replicated tree that this member has applied. On an
// agent, it returns the highest one that the agent has seen.
func (n *Node) Zxid() tiers.Zxid { return n.backend.zxid() }

// Settings returns the cluster-wide settings in effect on this node. On an agent, the routes are
// the cluster's, but the timeouts come from the agent's own Config.
func (n *Node) Settings() ClusterSettings { return n.backend.settings() }

// Membership returns the contents of /zookeeper/config, ZooKeeper's list of servers, as this node
// sees it. It is empty if the cluster has never had more than one member.
func (n *Node) Membership() string { return n.backend.configuration() }

// spanKindOf returns the kind of trace span for the application's requests: a remote call on an
// agent, or an in-process call on a member.
func spanKindOf(r Role) traffic.StepKind {
	if r == Agent || r == Auto {
		return traffic.Asks
	}
	return traffic.Inside
}

// Stats holds a node's client-side statistics, such as its requests since Open. See [traffic.Stats]
// for the fields.
type Stats = traffic.Stats

// countsRequests reports whether the application's requests are counted. Agents always count them.
// On a member, counting costs almost as much as a local read, so it is enabled only by Tag, Traffic
// or Tracer.
func (c *Config) countsRequests() bool {
	return spanKindOf(c.Role) == traffic.Asks || c.Tag != "" || c.Traffic != nil || c.Tracer != nil
}

// Stats returns the application's request counts and its current sessions, locks and watches. A
// member counts requests only if Config.Tag, Config.Traffic or Config.Tracer is set.
func (n *Node) Stats() Stats {
	s := n.meter.Stats()
	s.Sessions, s.Locks = n.own.Count()
	n.backend.addStats(&s)
	return s
}

// Status returns a snapshot of the node's state. It may be called at any time before Close.
func (n *Node) Status() Status { return n.backend.status() }
