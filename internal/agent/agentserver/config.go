package agentserver

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
)

// Config describes what a member or relay offers to agents. Member, Tier, Routes, Ready and Who are
// required. Unless FeedsOnly is set, so are Sessions and Outcome.
type Config struct {
	// Member is the member's name.
	Member string
	// Cluster returns the cluster ID, or "" while it is unknown.
	Cluster  func() string
	Tier     tiers.Tier
	Sessions tiers.SafeSessions
	// TierFor returns the Tier with which to serve the agent at an address, for example to apply
	// rate limits. The result may implement [Throttler]. If TierFor is nil, all agents use Tier.
	TierFor func(net.Addr, *Agent) tiers.Tier
	// Feeder serves change feeds, and may block briefly to open one. If nil, feed requests are
	// rejected.
	Feeder tiers.Feeder
	// FeedsOnly is set if the host is a relay rather than a member. A relay serves only change
	// feeds and chunks of large values; see tiers.Query.IsPiece.
	FeedsOnly bool
	// PreviousCluster returns the ID of the cluster that a relay used before it last switched to a
	// re-created one, if any. It is nil on a member.
	PreviousCluster func() string
	// Turns limits the expensive work of the host. If nil, the server has its own slots.
	Turns *turns.Node

	// Routes returns the route prefixes, including "/".
	Routes func() []string
	// Changed returns a channel that is closed at the next change of routes or their tiers.
	Changed func() <-chan struct{}
	// Outcome determines the outcome of a transaction. See coord.Node.OutcomeOf.
	Outcome func(
		ctx context.Context, session tiers.SessionID, request tiers.RequestID, sent time.Time,
		settle bool,
	) (tiers.Outcome, error)
	// Proves verifies the password of a session, which may have ended. It returns
	// tiers.ErrBadPassword, or tiers.ErrUnavailable if it cannot decide now.
	Proves func(session tiers.SessionID, password []byte) error
	// Renewer renews sessions that are not attached. If nil, agents attach them instead.
	Renewer sideband.LeaseRenewer
	// Ready returns nil if agents can be served, and otherwise the reason.
	Ready func() error
	// Who authenticates the peer of a connection. An error refuses the connection.
	Who func(net.Conn) (Agent, error)
	// Members returns the addresses at which members serve agents.
	Members func() []string
	// Alone reports whether the member has no quorum. AloneChanged returns a channel that is closed
	// when that changes.
	Alone        func() bool
	AloneChanged func() <-chan struct{}
	// QuorumDown reports whether so many voters refuse connections that no election can succeed.
	// It must not block, and may be nil. Agents poll it during a failover, because Alone must
	// outlast an election before it reports true.
	QuorumDown func() bool
	// SyncedThrough returns the Mzxid after which the member has missed the writes to eventual
	// routes, or 0 if it has a quorum. Agents that have cached a later znode do not connect. It may
	// be nil.
	SyncedThrough func() tiers.Zxid
	// NeverReachedQuorum reports whether the member has run without a quorum since its start, and so
	// has only its saved state. It may be nil.
	//
	// A ZooKeeper client that has received a zxid requires that state after a reconnect. The zxid of
	// a saved state would thus make the agent's older cache unusable, although the member serves
	// nothing instead. Such a member therefore acts toward agents as if its zxid were 0.
	NeverReachedQuorum func() bool
	// Quarantined returns the names of the members that are known to be quarantined. Agents reload
	// their caches when a name is added. It may be nil.
	Quarantined func() []string
	// Leads reports whether the member is the Raft leader. Agents prefer to read chunks of large
	// values from followers.
	Leads func() bool
	// Most limits the number of connected agents. If 0, there is no limit.
	Most int
	// MaxTxn is the size limit of the tier's transactions in bytes, or 0 if it is unknown.
	MaxTxn int
	// Logger receives connection events. If nil, logging is disabled.
	Logger *slog.Logger
}

// Throttler is an optional capability of the tier that Config.TierFor returns for one agent: it
// delays transactions and new sessions according to rate limits.
type Throttler interface {
	// Throttles reports whether any rate limit exists, or any transaction is still delayed.
	Throttles() bool
	// Enter applies rate limits to a new session, and returns a *tiers.LimitedError if they reject
	// it. Otherwise the caller must call the returned function once the session has been opened or
	// has failed to open.
	Enter() (settled func(), err error)
	// LetGo submits the delayed transactions of a session that is closing or detaching.
	LetGo(tiers.SessionID)
	// Drop rejects the delayed transactions of a session, because the agent has lost the session or
	// will resend them to another member. 0 means all sessions.
	Drop(tiers.SessionID)
}

// Agent identifies the peer of a connection.
type Agent struct {
	// Identities are the agent's authenticated identities. They are added to each of its requests
	// for ACL checks.
	Identities []tiers.Identity
	// Trusted lets the agent assert any identity and use any session, like a member.
	//
	// An untrusted agent may assert only the digest identities whose passwords it has supplied with
	// its client's Login. It receives events only for znodes that it or those identities may read, and
	// may use only the sessions that it has attached.
	Trusted bool
	// Relayed is set if the connection passes through a relay.
	Relayed bool
	// From is the source address. Quotas apply to each combination of From and Identities.
	From string
	// Name is recorded in version histories as the author of writes that have no identity. It may
	// be empty.
	Name string
}
