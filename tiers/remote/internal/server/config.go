package server

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Config configures a Server. Package remote documents the fields, as remote.Host.
type Config struct {
	Member    string
	Cluster   func() string
	Tier      tiers.Tier
	Sessions  tiers.SafeSessions
	TierFor   func(net.Addr, *Agent) tiers.Tier
	Feeder    tiers.Feeder
	FeedsOnly bool
	Upstream  Upstream
	Piece     func(ctx context.Context, path string) (tiers.View, error)
	Routes    func() []string
	Changed   func() <-chan struct{}
	Outcome   func(
		ctx context.Context, session tiers.SessionID, request tiers.RequestID, sent time.Time,
		settle bool,
	) (tiers.Outcome, error)
	Proves       func(session tiers.SessionID, password []byte) error
	Ready        func() error
	Who          func(net.Conn) (Agent, error)
	Members      func() []string
	Alone        func() bool
	AloneChanged func() <-chan struct{}
	Quarantined  func() []string
	Leads        func() bool
	Most         int
	MaxTxn       int
	Logger       *slog.Logger

	QuorumDown    func() bool
	SyncedThrough func() tiers.Zxid
}

// Upstream is the client through which a relay reaches its cluster.
type Upstream interface {
	// OnClusterChange registers f to be called when the client switches to a cluster that was
	// re-created with a new ID.
	OnClusterChange(f func())
	// PreviousCluster returns the ID of the cluster that the client used before it last switched,
	// if any.
	PreviousCluster() string
}

// Throttler is an optional capability of the tier that Config.TierFor returns for one agent: it
// delays transactions and new sessions according to rate limits.
type Throttler interface {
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

// Agent identifies the peer of a connection. See remote.Agent.
type Agent struct {
	Identities []tiers.Identity
	Trusted    bool
	Relayed    bool
	From       string
	Name       string
}
