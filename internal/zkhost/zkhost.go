// Package zkhost describes a node to the ZooKeeper listener that runs on it.
//
// A listener needs more than a tier and a session table: whether the node has a quorum, whether it
// is an agent, and so on. Package zkcompat must not link Raft, so it cannot import the nodes.
// Instead, each node's session table is a [Source] of a [Host], and the node's tier leads to that
// table through its apptier.Entry. An application may therefore wrap either of them.
package zkhost

import (
	"context"
	"net"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
)

// Host is the node's side of one listener. Its functions must be fast and must not block, except
// Info, SessionList and EachDataWatch. After [Host.SetDefaults], the zero value describes a
// standalone server.
type Host struct {
	// Provider is the node. Embedding it lets package server adjust a Host, and pass it as
	// zkcompat.Config.Node.
	tiers.Provider
	Sessions tiers.SafeSessions // the node's own table
	Turns    *turns.Node

	// Agent is set if a member opens the sessions, so that Sessions.Open may block. Handshakes then
	// run on worker goroutines, the responses that a client has not read wait at the member, and a
	// session expires if the cluster has never issued its client's last zxid.
	Agent bool
	// ServeOffline, if not nil, wraps the listener's tier and table, so that clients can connect
	// and read the cache while no member is reachable. The listener calls stop when it has closed.
	ServeOffline func(tiers.Tier, tiers.SafeSessions) (_ tiers.Tier, _ tiers.SafeSessions, stop func())
	// Dir, if not empty, is where an agent's listener saves which sessions own ephemeral znodes in
	// the replicated tree. The others can then be resumed after a restart, even without a quorum.
	Dir     string
	Ledgers *Ledgers // provides the Ledger of Dir
	// Login is called when a connection adds a digest identity, before any request carries it. The
	// returned function is called after the connection has closed. It may be nil.
	Login func(who tiers.Identity, password string) (logout func())

	// Zxid and ReadyErr are the defaults of zkcompat.Config.Applied and Ready.
	Zxid     func() tiers.Zxid
	ReadyErr func() error
	// ReadOnly reports whether the member has had no quorum for longer than an election takes.
	// Clients that accept that mode are disconnected when it begins or ends, so that they learn of
	// it.
	ReadOnly func() bool
	// Alone reports whether the node cannot catch up: a member reaches no quorum, or an agent no
	// member. A client that has seen a newer zxid is then accepted, and served on the routes that
	// need no quorum. The default is ReadOnly.
	Alone func() bool
	// Quarantined reports whether the member refuses even stale reads of the replicated tree. New
	// connections then do not get read-only service, so that they fail over like all others.
	Quarantined func() bool
	// MajorityOnly reports whether every route requires a quorum. In read-only mode, clients that
	// did not request read-only service are then disconnected, so that they try another member.
	MajorityOnly func() bool
	// Resyncing reports whether the session table delays new clients, because the member is
	// catching up after an outage.
	Resyncing func() bool
	// Gone, if not nil, returns an error while the member serves no clients, because it was removed
	// from the cluster. All connections are then closed, so that the clients fail over.
	Gone  func() error
	Tasks []Task

	// LocalPaths returns the subtrees that can be read without a quorum. The listener then also
	// answers exists requests for their ancestors without one.
	LocalPaths func() []string
	// InheritsACLs reports whether the cluster's ACL inheritance is on. While it is, exists without
	// a watch succeeds with an empty Stat if the client may not read the znode. Many recipes check
	// each ancestor of their path, which a grant on that path does not cover. This reveals no more
	// than NoAuth, which only existing znodes return. It may be nil.
	InheritsACLs func() bool
	// HasCertificates is set if other users of the tree, such as agents, have x509 identities.
	HasCertificates bool

	// HidesClientAddresses removes the members' client addresses from /zookeeper/config, because
	// Curator would replace its connect string with them. Hiding only some would shrink its list.
	HidesClientAddresses bool
	// EnableReconfig reports to a member that ZooKeeper clients manage the cluster's voters. It is
	// nil on an agent.
	EnableReconfig func()
	// DialMember connects to the client address of another member, as listed in Info.Membership.
	// In read-only mode, the listener uses it to keep its clients while no other member can have a
	// quorum. If it is nil, a node's TCP listener dials with TCP.
	DialMember func(ctx context.Context, addr string) (net.Conn, error)

	// Gate, if not nil, applies rate limits to the clients. An agent needs none, because its member
	// then applies them.
	Gate *gate.Gate
	// Descriptors, if not nil, is a budget of file descriptors that other listeners share. Each
	// connection takes one, or is refused.
	Descriptors *semaphore.Weighted

	// Timeouts holds the defaults of zkcompat.Config.Tick, MinTimeout and MaxTimeout.
	Timeouts struct{ Tick, Min, Max time.Duration }
	Info     func() Info
	// SessionList returns the member's known sessions, sorted by ID.
	SessionList func() []Session
	// EachDataWatch calls its argument once per watcher and path for every data watch on the node.
	EachDataWatch func(func(w tiers.Watcher, path string))
	// WatchesOf returns the number of watches that a watcher has set.
	WatchesOf func(tiers.Watcher) int
}

// Task runs until the listener closes and cancels ctx. disconnect gracefully closes all
// connections, and logs the message. Their sessions stay alive.
type Task func(ctx context.Context, disconnect func(message string))

// SetDefaults replaces the nil functions of h, except those that are documented as optional.
func (h *Host) SetDefaults() {
	if h.Turns == nil {
		h.Turns = turns.NewNode()
	}
	if h.Ledgers == nil {
		h.Ledgers = new(Ledgers)
	}
	if h.Info == nil {
		h.Info = func() Info { return Info{Mode: "standalone"} }
	}
	if h.Zxid == nil {
		h.Zxid = func() tiers.Zxid { return h.Info().Zxid }
	}
	if h.ReadyErr == nil {
		h.ReadyErr = func() error { return nil }
	}
	for _, condition := range []*func() bool{&h.ReadOnly, &h.Quarantined, &h.MajorityOnly, &h.Resyncing} {
		if *condition == nil {
			*condition = func() bool { return false }
		}
	}
	if h.Alone == nil {
		h.Alone = h.ReadOnly
	}
	if h.LocalPaths == nil {
		h.LocalPaths = func() []string { return nil }
	}
	if h.SessionList == nil {
		h.SessionList = func() []Session { return nil }
	}
	if h.EachDataWatch == nil {
		h.EachDataWatch = func(func(tiers.Watcher, string)) {}
	}
	if h.WatchesOf == nil {
		h.WatchesOf = func(tiers.Watcher) int { return 0 }
	}
}

// Source is implemented by the session table of every node.
type Source interface {
	// NewHost returns the Host for one more listener.
	NewHost() *Host
}

// SourceFunc implements [Source].
type SourceFunc func() *Host

// NewHost calls f.
func (f SourceFunc) NewHost() *Host { return f() }

// Node is an apptier.Entry.Node, whose session table is a [Source]. Packages coord and agent
// declare that table with different types.
type Node[Table tiers.Sessions] interface{ Sessions() Table }

// New returns a Host for the node that table or, failing that, tier belongs to. It returns nil if
// neither belongs to a node. Both may be nil.
func New(tier tiers.Tier, table tiers.Sessions) *Host {
	if source, ok := table.(Source); ok {
		return source.NewHost()
	}
	if entry := apptier.EntryOf(tier); entry != nil {
		switch node := entry.Node.(type) {
		case Node[tiers.Sessions]:
			return New(nil, node.Sessions())
		case Node[tiers.SafeSessions]:
			return New(nil, node.Sessions())
		}
	}
	return nil
}
