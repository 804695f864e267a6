package remote

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/watch"
	"github.com/strata-coord/strata/tiers/remote/internal/client"
)

// Config configures a Client. Dial is required, and so is Members or Find.
type Config struct {
	// Members are addresses of members or relays. A subset suffices: the client learns the rest.
	Members []string
	// Find discovers addresses of members or relays in addition to those in Members. It is called
	// before each round of connection attempts.
	Find func() []string
	// Dial connects to a member, through the relay if addr is one.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// DialRelay connects to the relay at addr itself. If nil, relays only forward connections.
	DialRelay func(ctx context.Context, addr string) (net.Conn, error)
	// LookupHost resolves the names in Members as Dial does. The client uses it to find a quorum
	// or a rebuilt cluster behind a name of several hosts. If it is nil, each name counts as one
	// host.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// CutOff is the error that Dial returns for a relay that cannot reach a member but may still
	// have cached data. It may be nil.
	CutOff error
	// Release is the version that the client reports to members.
	Release string
	// Timeout is how long requests wait while no member is reachable. After that, they fail
	// immediately until one is. The default is 10 seconds.
	Timeout time.Duration
	// Contracts are the consistency guarantees, by path prefix, to assume until a member reports
	// the cluster's routes.
	Contracts map[string]tiers.Contract
	// Pins persists the ID of the cluster that the client first connected to, so that it keeps
	// rejecting other clusters after a restart. If nil, the ID is remembered only until Close.
	Pins PinStore
	// Logger receives connection events. If nil, logging is disabled.
	Logger *slog.Logger
}

// PinStore persists the ID of the one cluster that a Client may connect to. LoadPin returns the
// stored cluster ID and member addresses, or an empty ID; SavePin stores them.
type PinStore = client.PinStore

// ErrNotServing matches the error of a connection attempt that a member answered but declined, for
// example because its cluster is still forming.
var ErrNotServing = client.ErrNotServing

// ErrOldRelease matches the error of a connection attempt to a member or relay of release 0.10.0 or
// earlier, which is not supported.
var ErrOldRelease = client.ErrOldRelease

// Client is a [tiers.Tier] backed by a member. It connects in the background and fails over by
// itself. It is safe for concurrent use.
type Client client.Client

var (
	_ tiers.Tier   = (*Client)(nil)
	_ tiers.Feeder = (*Client)(nil)
)

// impl returns the internal client. The pointer conversion costs neither an allocation nor a memory
// access.
func (c *Client) impl() *client.Client { return (*client.Client)(c) }

// Open returns a client that connects in the background; see [Client.Ready]. It returns
// tiers.ErrBadArguments if a required field of cfg is missing.
func Open(cfg Config) (*Client, error) {
	c, err := client.Open(client.Config(cfg))
	return (*Client)(c), err
}

// Close disconnects and fails outstanding requests. Open sessions stay alive until their timeouts.
func (c *Client) Close() error { return c.impl().Close() }

// Read implements [tiers.Tier]. It waits if rate limits require it.
func (c *Client) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	return c.impl().Read(ctx, q)
}

// Follow implements [tiers.Tier].
func (c *Client) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	return c.impl().Follow(ctx, q, after)
}

// ReadsParts implements [tiers.PartsReader].
func (c *Client) ReadsParts() bool { return c.impl().ReadsParts() }

// Submit implements [tiers.Tier].
func (c *Client) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	return c.impl().Submit(ctx, txn)
}

// Touch implements [tiers.Tier].
func (c *Client) Touch(id tiers.SessionID) { c.impl().Touch(id) }

// AddWatch implements [tiers.Tier]. It waits for the member's confirmation. While disconnected, the
// watch starts with the next connection, and reports changes missed until then.
func (c *Client) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	return c.impl().AddWatch(path, scope, w)
}

// HasWatch implements [tiers.Tier].
func (c *Client) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return c.impl().HasWatch(w, path, scope)
}

// Unwatch implements [tiers.Tier].
func (c *Client) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return c.impl().Unwatch(w, path, scope)
}

// Contract implements [tiers.Tier].
func (c *Client) Contract(path string) tiers.Contract { return c.impl().Contract(path) }

// Feed implements [tiers.Feeder]. It opens a stream of changes to a subtree, from the relay if that
// has the whole subtree cached, and otherwise from the member. The stream ends when its connection
// is lost. While the client is disconnected, it starts with the next connection.
func (c *Client) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return c.impl().Feed(q) }

// Sessions returns the session table, which opens and attaches sessions on the connected member.
func (c *Client) Sessions() tiers.SafeSessions { return c.impl().Sessions() }

// Login supplies the password of a digest identity to members that require it, until logout is
// called. See coord.Node.Login.
func (c *Client) Login(who tiers.Identity, password string) (logout func()) {
	return c.impl().Login(who, password)
}

// OutcomeOf queries a member for the outcome of a transaction. See coord.Node.OutcomeOf.
func (c *Client) OutcomeOf(
	ctx context.Context, session tiers.SessionID, request tiers.RequestID, sent time.Time,
	settle bool,
) (tiers.Outcome, error) {
	return c.impl().OutcomeOf(ctx, session, request, sent, settle)
}

// Zxid returns the highest zxid of the replicated tree received from a member.
func (c *Client) Zxid() tiers.Zxid { return c.impl().Zxid() }

// Ready waits until a member serves the client. If ctx is done first, the error includes the last
// connection failure.
func (c *Client) Ready(ctx context.Context) error { return c.impl().Ready(ctx) }

// ReadyErr returns nil if a member serves the client. Otherwise it returns an error that matches
// tiers.ErrUnavailable and describes the last connection attempt. It does not block.
func (c *Client) ReadyErr() error { return c.impl().ReadyErr() }

// Served waits until the client is connected to a member or, unlike Ready, to only a relay. In the
// latter case, requests that need a member fail immediately until one is connected.
func (c *Client) Served(ctx context.Context) error { return c.impl().Served(ctx) }

// Try waits for the first connection attempt and returns its error, whereas Ready keeps waiting.
// After a failure, requests fail immediately until a member is connected.
func (c *Client) Try(ctx context.Context) error { return c.impl().Try(ctx) }

// Member returns the name of the connected member, or "" if there is none.
func (c *Client) Member() string { return c.impl().Member() }

// Address returns the dialed address of the current member or relay, or an error that explains why
// there is none.
func (c *Client) Address() (string, error) { return c.impl().Address() }

// Cut reports whether the client is disconnected and fails requests immediately, because no member
// has been reachable.
func (c *Client) Cut() bool { return c.impl().Cut() }

// FeedsOnly reports whether no member is connected but a relay still streams changes from its
// cache.
func (c *Client) FeedsOnly() bool { return c.impl().FeedsOnly() }

// Alone reports whether the cluster was last reported to have no quorum, either by the most
// recently connected member or through the relay.
func (c *Client) Alone() bool { return c.impl().Alone() }

// Whereabouts returns the last known cluster ID and member addresses. The caller must not modify
// the slice.
func (c *Client) Whereabouts() (cluster string, members []string) { return c.impl().Whereabouts() }

// Prefixes returns the path prefixes of the cluster's routes, longest first, or nil if they are not
// known yet.
func (c *Client) Prefixes() []string { return c.impl().Prefixes() }

// Rerouted returns a channel that is closed when the cluster's routes or their consistency
// guarantees next change.
func (c *Client) Rerouted() <-chan struct{} { return c.impl().Rerouted() }

// OnClusterChange registers f to be called when the client switches to a cluster that was
// re-created with a new ID. f runs after the client's sessions have expired and before it
// reconnects, and must not block.
func (c *Client) OnClusterChange(f func()) { c.impl().OnClusterChange(f) }

// Quarantines returns a counter that increases whenever a member is newly reported as quarantined.
// Data that was cached before then may have come from that member's diverged replica.
func (c *Client) Quarantines() uint32 { return c.impl().Quarantines() }

// WatchStream returns the interface through which the cache in package mirror coordinates with the
// client's watches.
func (c *Client) WatchStream() watch.Stream { return c.impl().WatchStream() }

// Stats holds the counters of a Client.
type Stats struct {
	Reconnects int64 // member connections after the first
	Resent     int64 // requests that were resent because their connection was lost
	Watches    int   // current number of watches
}

// StatsOf returns the current counters of c.
func StatsOf(c *Client) Stats { return Stats(c.impl().Stats()) }

// WatchesOf returns the number of watches that w has at the member.
func WatchesOf(c *Client, w tiers.Watcher) int { return c.impl().WatchesOf(w) }

// HostOf returns the client's source address as its last member saw it: the address of the client's
// host or of its relay. The result is the zero Addr if it is unknown.
func HostOf(c *Client) netip.Addr { return c.impl().ObservedAddr() }

// ResponsiveAddress returns the address to which a relay forwards a new connection: that of the
// client's member, once it has responded to a probe. If that member is silent, it waits for the
// next one, but not for the client's recovery there. It fails with tiers.ErrUnavailable if ctx is
// done.
func ResponsiveAddress(ctx context.Context, c *Client) (string, error) {
	return c.impl().ResponsiveAddress(ctx)
}
