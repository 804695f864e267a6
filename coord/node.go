package coord

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/traffic/tally"
)

// Node is this program's part in a cluster. Its methods may be called concurrently.
//
// Every node has the whole tree and sessions, so all recipes take it. What only a member can do, an
// agent refuses with ErrNotMember; and where a method returns no error, it tells nothing.
type Node struct {
	name string
	log  *slog.Logger
	part part // constant

	meter    *tally.Meter
	tier     tiers.Tier // the whole tree, with sessions, behind meter
	sessions tiers.SafeSessions
	own      *session.Keeper // the sessions of this program

	running  context.Context // ends when the stop begins
	stop     context.CancelFunc
	stopping stopping
}

// part is what a node does in its cluster, by its role.
type part interface {
	// access returns the tree and the session table that the program uses. Both are constant.
	access() (tiers.Tier, tiers.SafeSessions)
	ready(ctx context.Context) error
	readyErr() error
	alone() bool
	addr() net.Addr // where the others reach it; nil: nowhere
	zxid() tiers.Zxid
	settings() ClusterSettings
	configuration() string
	outcomeOf(ctx context.Context, session tiers.SessionID, request tiers.RequestID,
		sent time.Time, settle bool) (tiers.Outcome, error)
	status() Status
	// addStats fills in the fields of Node.Stats that depend on the role.
	addStats(*Stats)
	// member is the one that runs in this node now; nil: there is none.
	member() *member
	// shut stops what was started, in steps, and returns when all are over; orderly: with a
	// farewell, for as long as ctx lasts.
	shut(ctx context.Context, s *steps, orderly bool) error
}

// ErrNotMember: the node is an agent, and was asked for what only a member can do.
var ErrNotMember = errors.New("this node is not a member of the cluster: ask one")

// Open starts this program's part in a cluster: by Config.Role a member or an agent.
//
// A member is returned when it serves what needs no majority; Ready tells when the rest is there.
// Errors: bad Config, ErrForeignDir, ErrZooKeeperData, ErrCorruptDir, ErrLostState, ErrDirInUse,
// ErrOtherName, ErrLeft, ErrNameTaken, ErrOldProgram, ErrNoTier, ErrKeyFile, ErrNoKey,
// ErrCertificateFile, a taken address.
//
// An agent is returned at once. Errors: bad Config, ErrKeyFile, ErrCertificateFile.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	n := &Node{stopping: stopping{over: make(chan struct{})}}
	n.running, n.stop = context.WithCancel(context.Background())
	var err error
	switch cfg.Role {
	case Agent:
		n.part, err = openAgentNode(&cfg)
	case Auto:
		n.part, err = openAutoNode(ctx, &cfg)
	default:
		n.part, err = openMember(ctx, &cfg)
	}
	n.name, n.log = cfg.Name, cfg.Logger
	if err != nil {
		return nil, errors.Join(err, n.Abort())
	}
	n.meter = tally.New(tally.Config{Tag: cfg.Tag, Sink: cfg.Traffic, Sums: true,
		Tracer: cfg.Tracer, Kind: kindOf(cfg.Role)})
	n.tier, n.sessions = n.part.access()
	if cfg.counts() {
		n.tier = n.meter.Over(n.tier)
	}
	n.own = session.NewKeeper("node "+n.name, n.tier, n.sessions, n.log)
	return n, nil
}

// member is the one that runs in this node; nil: there is none.
func (n *Node) member() *member { return n.part.member() }

// asMember is member for what only that can do. Error: ErrNotMember.
func (n *Node) asMember(what string) (*member, error) {
	if m := n.member(); m != nil {
		return m, nil
	}
	return nil, fmt.Errorf("coord: %s: %w", what, ErrNotMember)
}

// of returns what the member that runs in a node tells; nothing if there is none.
func of[T any](n *Node, tell func(*member) T) (none T) {
	if m := n.member(); m != nil {
		return tell(m)
	}
	return none
}

// Name is the node's name.
func (n *Node) Name() string { return n.name }

// Addr is the address that was taken for the other members. An agent has none.
func (n *Node) Addr() net.Addr { return n.part.addr() }

// Tier is the whole tree, by the cluster's routes.
func (n *Node) Tier() tiers.Tier { return n.tier }

// Sessions is the node's session table.
func (n *Node) Sessions() tiers.Sessions { return n.sessions }

// Zxid is what this member has applied of the replicated tree; at an agent, the latest state that
// it has seen.
func (n *Node) Zxid() tiers.Zxid { return n.part.zxid() }

// Settings are what this member runs with of the settings that all members of its cluster have
// alike. An agent knows the routes; its timeouts are those of its Config.
func (n *Node) Settings() ClusterSettings { return n.part.settings() }

// Membership is the text of /zookeeper/config as this node sees it; empty in a cluster that never
// had a second member.
func (n *Node) Membership() string { return n.part.configuration() }

// kindOf says whether the requests of a program leave it.
func kindOf(r Role) traffic.StepKind {
	if r == Agent || r == Auto {
		return traffic.Asks
	}
	return traffic.Inside
}

// Stats are what this program's part in the cluster has done since Open.
type Stats = tally.Stats

// counts tells whether the program's requests are counted. A member reads from its own memory,
// which takes little longer than counting that, so there somebody has to want it.
func (c *Config) counts() bool {
	return kindOf(c.Role) == traffic.Asks || c.Tag != "" || c.Traffic != nil || c.Tracer != nil
}

// Stats tells what this program has asked and has now. A member only knows the requests if its
// Config has a Tag, Traffic or a Tracer.
func (n *Node) Stats() Stats {
	s := n.meter.Stats()
	s.Sessions, s.Locks = n.own.Count()
	n.part.addStats(&s)
	return s
}

// Status is a picture of this node; it may be taken at any time before Close.
func (n *Node) Status() Status { return n.part.status() }
