package zkcompat

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/traffic/gate"
	counted "github.com/strata-coord/strata/traffic/tally"
)

// Config says what a [Server] serves, and where.
type Config struct {
	Listen   net.Listener // owned by the Server from Listen on; nil if TLS has one
	Tier     tiers.Tier
	Sessions tiers.Sessions
	// SessionsWait says that Sessions.Open may take a while, as it does where sessions are opened
	// by another process. Clients that connect then hold up no others. The server then acts as an
	// agent, and expires the session of a client whose last zxid the cluster has never issued.
	SessionsWait bool
	// OwnershipFile is where a server in front of an agent records which sessions own ephemeral
	// znodes in the replicated tree, so that the others can be resumed after a restart without a
	// quorum. If empty, the record is not persisted. Members do not need it.
	OwnershipFile string

	// Server returns facts about the member for four-letter words and commands. Nil: they report
	// nothing.
	Server func() ServerInfo
	// Applied returns the zxid that the member has applied. It must be quick: every handshake calls
	// it. Nil: the Zxid of Server.
	Applied func() tiers.Zxid
	// Ready returns why clients can't be served now. They are then disconnected at the handshake,
	// so that they try another member. Nil: always ready.
	Ready func() error

	// ReadOnly reports whether the member is in read-only mode, as it has been without a majority
	// for longer than an election takes. It must be cheap: every request that may write calls it.
	// Nil: never.
	ReadOnly func() bool
	// Alone reports that this member can't catch up now, as no majority is in reach. Clients that
	// have seen more than it has are then served by the routes that need no majority. Nil: the
	// same as ReadOnly.
	Alone func() bool
	// MajorityOnly says that no route answers without a majority. In read-only mode, clients that
	// did not ask for read-only service are then disconnected, so that they try another member;
	// otherwise they stay, for the routes that still work.
	MajorityOnly bool

	// SendOnAfter is how long a client stays at a member in read-only mode. Then its connection is
	// closed, once, so that it looks for a member with a majority. If it comes back, it is served,
	// unless it owns ephemeral znodes in the replicated tree.
	// Clients that asked for read-only service stay. Zero: 3 s.
	SendOnAfter time.Duration

	// Reconfig changes the cluster's membership, and returns the new content of /zookeeper/config
	// with its Stat. It may take a minute, and must end with its context. Clients are told the
	// kinds of its errors (tiers.ErrStandalone and those beside it). Nil: disabled, like ZooKeeper
	// without reconfigEnabled.
	Reconfig func(context.Context, tiers.Reconfig) (tiers.View, error)
	// Gone returns why this member serves nobody any more. Its connections then end within a
	// fraction of a second, so that clients look for another member. It must be cheap: every
	// request calls it. Nil: never.
	Gone func() error

	// Tick and the bounds of session timeouts are only reported, by the word conf. Sessions
	// negotiates the timeouts. Zero: 2 s, 2 ticks and 20 ticks.
	Tick, MinTimeout, MaxTimeout time.Duration

	// MaxFrame is the longest request in bytes, without its length field (ZooKeeper's
	// jute.maxbuffer). Zero: 1048575. setWatches and setWatches2 may be [WatchesFactor] times as
	// long.
	MaxFrame int

	// MaxPerAddress limits the connections from one address; 0: no limit (ZooKeeper's
	// maxClientCnxns).
	MaxPerAddress int
	// MaxConnections limits the connected clients; 0: no limit (ZooKeeper's maxCnxns). Each takes a
	// file descriptor, and one in eight may take a second one for a while. Leave enough for the
	// log, or writes stop.
	MaxConnections int

	// MaxMemory limits the bytes for incomplete requests, requests in progress and replies that are
	// not taken, of all clients together, besides 64 KiB for each connection. Beyond it, the
	// connections that have made no progress for longest are closed. Zero: 256 MiB.
	MaxMemory int

	// FourLetterWords are the words that are answered; srvr always is. Nil: all but stmk, wchc and
	// wchp. "*": all.
	FourLetterWords []string
	// SessionList returns the sessions that this member knows, sorted by id, for the word dump.
	// Nil: none.
	SessionList func() []SessionInfo
	// EachDataWatch calls its argument for every watch at this member that sees changes of data,
	// once for each watcher and path. Nil: there are none.
	EachDataWatch func(func(w tiers.Watcher, path string))
	// WatchesOf counts the watches of a watcher, for the limits in Gate. It must be quick. Nil: no
	// limit of watches holds anybody back.
	WatchesOf func(tiers.Watcher) int

	// SuperDigest is "super:<base64 of SHA-1>". Clients that authenticate with it pass every ACL
	// check. Empty: no such client.
	SuperDigest string

	TLS  *TLS  // nil: without encryption only
	SASL *SASL // nil: not offered
	// EnforceAuth names schemes (digest, sasl, x509). A client without an identity in one of them
	// gets the error -124 for its first request that does not authenticate, and is disconnected.
	// Empty: anyone is served.
	EnforceAuth []string
	// AllowX509ACLs lets ACLs name x509 identities even if TLS does not verify client certificates.
	// Set it if other users of the tree, such as agents, have those identities.
	AllowX509ACLs bool

	// Traffic is told what clients ask, besides pings, and of their events. Nil: nobody is. What
	// these ask of Tier is then not counted there once more.
	Traffic traffic.Sink
	// Gate has the limits that hold clients' requests back. Nil: there are none.
	Gate *gate.Gate

	Logger *slog.Logger // nil: slog.Default()

	// HandshakeTimeout limits the time until a connection has a session: TLS, the connect request
	// and its answer. Zero: 10 s.
	HandshakeTimeout time.Duration
}

// ServerInfo describes a member for the four-letter words, which report zero values as zero.
type ServerInfo struct {
	Mode string // leader, follower, observer, standalone; empty: not serving
	// ReadOnly: the member is in read-only mode; Mode is its role otherwise.
	ReadOnly bool
	// Version: of the program, as it shows itself to operators: digits, letters, dots, dashes
	Version string
	Built   time.Time
	ID      int64 // the member's number
	Started time.Time

	Zxid       tiers.Zxid // applied here
	Term       uint64     // raft's
	Znodes     int
	Ephemerals int
	DataBytes  int64

	Sessions      int // of the whole cluster that own something in the replicated tree, or did
	LocalSessions int // others, at this member
	Watches       int // at this member

	LeadsSince time.Time // zero: it does not lead
	// Voters: of the cluster, itself included
	Voters int
	// Followers, SyncedFollowers, Observers, SyncedObservers: besides itself; synced are those that
	// answer
	Followers, SyncedFollowers, Observers, SyncedObservers int
	LeaderID                                               int64
	LeaderAddress                                          string // empty: there is none
	// Membership: the text of /zookeeper/config; empty for a member that was always alone
	Membership string

	Fsync, Snapshot Measure
	// LastProposal, MinProposal, MaxProposal: bytes of what it proposed as the leader; -1 before
	// the first
	LastProposal, MinProposal, MaxProposal int64
	// SnapshotZxid and SnapshotTime are those of the newest snapshot; a zero time for none.
	SnapshotZxid tiers.Zxid
	SnapshotTime time.Time

	DataDir                 string
	DataDirSize, LogDirSize int64 // bytes
}

// WatchesFactor is by how much a setWatches may exceed Config.MaxFrame. A client that reconnects
// sends all its watches in one request, and must not be refused for having many.
const WatchesFactor = 16

func (c *Config) setDefaults() error {
	switch {
	case c.Listen == nil && (c.TLS == nil || c.TLS.Listen == nil):
		return errors.New("zkcompat: a listener is missing")
	case c.Tier == nil || c.Sessions == nil:
		return errors.New("zkcompat: a tier and a session table are needed")
	}
	if c.Traffic != nil {
		c.Tier = counted.Below(c.Tier)
	}
	if err := c.TLS.check(); err != nil {
		return err
	}
	if err := c.checkEnforced(); err != nil {
		return err
	}
	if c.SASL != nil && c.SASL.Users == nil {
		return errors.New("zkcompat: SASL without users: set its Users")
	}
	if c.SuperDigest != "" {
		if err := CheckSuperDigest(c.SuperDigest); err != nil {
			return fmt.Errorf("zkcompat: the super digest: %w", err)
		}
	}
	if c.Server == nil {
		c.Server = func() ServerInfo { return ServerInfo{Mode: "standalone"} }
	}
	if c.Applied == nil {
		c.Applied = func() tiers.Zxid { return c.Server().Zxid }
	}
	if c.Ready == nil {
		c.Ready = func() error { return nil }
	}
	if c.ReadOnly == nil {
		c.ReadOnly = func() bool { return false }
	}
	if c.Alone == nil {
		c.Alone = c.ReadOnly
	}
	if c.FourLetterWords == nil {
		c.FourLetterWords = defaultWords()
	}
	if err := CheckWords(c.FourLetterWords); err != nil {
		return fmt.Errorf("zkcompat: %w", err)
	}
	if c.SessionList == nil {
		c.SessionList = func() []SessionInfo { return nil }
	}
	if c.EachDataWatch == nil {
		c.EachDataWatch = func(func(tiers.Watcher, string)) {}
	}
	if c.WatchesOf == nil {
		c.WatchesOf = func(tiers.Watcher) int { return 0 }
	}
	if c.SendOnAfter <= 0 {
		c.SendOnAfter = 3 * time.Second
	}
	if c.Tick <= 0 {
		c.Tick = 2 * time.Second
	}
	if c.MinTimeout <= 0 {
		c.MinTimeout = 2 * c.Tick
	}
	if c.MaxTimeout <= 0 {
		c.MaxTimeout = 20 * c.Tick
	}
	switch {
	case c.MaxFrame < 0 || c.MaxFrame > math.MaxInt32/WatchesFactor:
		return fmt.Errorf("zkcompat: Config.MaxFrame is %d: want 0 to %d bytes", c.MaxFrame,
			math.MaxInt32/WatchesFactor)
	case c.MaxFrame == 0:
		c.MaxFrame = 0xfffff
	}
	if c.MaxMemory <= 0 {
		c.MaxMemory = 256 << 20
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.HandshakeTimeout <= 0 {
		c.HandshakeTimeout = 10 * time.Second
	}
	return nil
}
