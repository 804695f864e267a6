package agentclient

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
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

const (
	defaultTimeout = 10 * time.Second
	// stallTimeout is how long restoring sessions, watches and writes on a new member may go
	// without progress. The total duration is not limited.
	stallTimeout = 10 * time.Second
	// maxBackoff limits the delay between rounds of connection attempts.
	maxBackoff = time.Second
	// minBackoff is the maximum random delay before the first attempt to reconnect. The delay keeps
	// the clients of a failed member from all reconnecting at once.
	minBackoff = 50 * time.Millisecond
	// closeTimeout limits how long Close waits for the member's response.
	closeTimeout = 250 * time.Millisecond
)

// Client is a tiers.Tier backed by a member. It connects in the background and fails over by
// itself. It is safe for concurrent use.
type Client struct {
	cfg  Config
	log  *slog.Logger
	ctx  context.Context
	stop context.CancelFunc
	work sync.WaitGroup

	routes       routeTable
	seen         atomic.Int64 // highest zxid received from a member
	floor        atomic.Int64 // value of seen when the current connection was established
	txnLimit     atomic.Int64 // maximum data size of a replicated transaction
	noParts      atomic.Bool  // the last member does not accept tiers.WantParts
	noScans      atomic.Bool  // the last member does not know tiers.WantScan
	connected    atomic.Bool  // a member connection takes requests
	hasSpare     atomic.Bool  // the connector has a connection that is not in use yet
	splitReads   splitter
	splitWrites  splitter
	observedAddr atomic.Pointer[netip.Addr]
	newestCached atomic.Pointer[func(uint64) tiers.Zxid] // see Client.AvoidStale
	// rejectedAt is the result of Zxid when a member without a quorum last rejected a read, or nil;
	// see recordRejection.
	rejectedAt atomic.Pointer[tiers.Zxid]

	rpc       dispatcher
	inbox     inbox
	watches   watchTable
	sessions  sessionTable
	feeds     feedTable
	liveFeeds feedSet
	logins    loginTable
	topology  topology
	connector connector
	chunks    chunkReader
	stall     stallMeter
	delay     delayMeter

	// chunksOnly marks a secondary client that only reads chunks of large values; see chunkReader.
	chunksOnly bool

	pin      *clusterPin
	adoption adoption
}

var (
	_ tiers.Tier         = (*Client)(nil)
	_ tiers.Feeder       = (*Client)(nil)
	_ tiers.SafeSessions = (*sessionTable)(nil)
)

// Open returns a client that connects in the background.
func Open(cfg Config) *Client { return open(cfg, nil, runtime.Gosched) }

// open starts a client. If primary is not nil, the new client only reads chunks of large values for
// it, and is restricted to the same cluster.
func open(cfg Config, primary *Client, yield func()) *Client {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Timeout = cmp.Or(cfg.Timeout, defaultTimeout)
	c := &Client{cfg: cfg, log: cfg.Logger, pin: newClusterPin(cfg.Pins)}
	c.delay.yield, c.delay.backlog = yield, schedulerBacklog
	if primary != nil {
		c.chunksOnly, c.pin = true, primary.pin
	}
	c.rpc.init(c)
	c.routes.init(cfg.Contracts)
	c.connector.c, c.adoption.c = c, c
	c.topology.idsRanOut = notify.NewSignal()
	c.txnLimit.Store(maxTxn)
	c.inbox.init()
	c.watches.init(c)
	c.sessions.init(c)
	c.feeds.init()
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.work.Go(func() { c.inbox.run(c.ctx) })
	c.work.Go(c.run)
	c.work.Go(c.sessions.run)
	if cfg.Pins != nil {
		c.work.Go(func() { c.pin.persist(c.ctx, c.log) })
	}
	return c
}

// Close disconnects and fails outstanding requests. Open sessions stay alive until their timeouts.
func (c *Client) Close() error {
	c.sessions.closeOwn()
	c.stop()
	c.chunks.close()
	c.work.Wait()
	c.rpc.disconnect()
	c.rpc.failAll(&tiers.OpError{Op: "agent", Err: tiers.ErrClosed})
	c.inbox.drain()
	return nil
}

// Sessions returns the session table.
func (c *Client) Sessions() tiers.SafeSessions { return &c.sessions }

// Touch records a session heartbeat.
func (c *Client) Touch(id tiers.SessionID) { c.sessions.Touch(id) }

// Zxid returns the highest zxid of the replicated tree received from a member.
func (c *Client) Zxid() tiers.Zxid { return tiers.Zxid(c.seen.Load()) }

// advanceZxid records z as the highest zxid seen, if it is higher. It runs in the inbox goroutine,
// before a response with that zxid is delivered.
func (c *Client) advanceZxid(z int64) {
	c.watches.deferred.resolve(c, z)
	raise(&c.seen, z)
}

// raise sets x to z, unless it is higher.
func raise(x *atomic.Int64, z int64) {
	for old := x.Load(); old < z && !x.CompareAndSwap(old, z); {
		old = x.Load()
	}
}

var errNotConnected = fmt.Errorf("%w: no member could be reached yet", tiers.ErrUnavailable)

// run maintains a member connection until Close.
func (c *Client) run() {
	backoff := retry.Backoff{Min: minBackoff, Max: maxBackoff, Jitter: retry.FullJitter}
	defer c.connector.stopFallback()
	defer c.connector.closeNext()
	for c.ctx.Err() == nil {
		l, w, err := c.connector.connect()
		found := err == nil
		if found {
			c.connector.stopFallback()
			err = c.serve(l, w)
			if c.ctx.Err() != nil {
				return
			}
			c.log.Info("the agent disconnected from a member", "member", w.Member, "err", err)
		}
		c.rpc.mu.Lock()
		c.rpc.lastErr = err
		if !c.rpc.tried {
			c.rpc.tried = true
			c.rpc.notifyChanged()
		}
		c.rpc.mu.Unlock()
		if c.Member() != "" { // the connection had completed recovery
			backoff.Reset()
		} else if time.Since(c.rpc.lostAt) > c.cfg.Timeout {
			c.rpc.failAll(fmt.Errorf("%w: no member can be reached: %w", tiers.ErrUnavailable, err))
		}
		if found {
			c.rpc.disconnect()
		} else {
			c.connector.startFallback()
		}
		if backoff.Wait(c.ctx) != nil {
			return
		}
	}
}

// serve recovers the client's state on a new connection, uses it until it closes, and returns the
// cause.
func (c *Client) serve(l *protocol.Link, w *protocol.Welcome) error {
	var reading sync.WaitGroup
	defer l.Wait()
	defer reading.Wait()
	defer l.Fail(errUnused)
	stop := context.AfterFunc(c.ctx, func() { l.Fail(tiers.ErrClosed) })
	defer stop()

	c.topology.setMembers(w.Members, w.Cut) // before receive can apply an update
	c.rpc.beginRecovery(l, w)
	c.topology.setQuarantined(w.Quarantined)
	c.topology.setNoSessionIDs(w.NoSessionIDs)
	c.txnLimit.Store(maxTxn)
	if w.MaxTxn > 0 {
		c.txnLimit.Store(int64(min(w.MaxTxn, maxTxn)))
	}
	c.feeds.instance.Store(w.Instance)
	c.stall.atMember.Store(0)
	c.noParts.Store(!w.Parts)
	c.noScans.Store(!w.Scans)
	c.routes.replace(decodeRoutes(w.Paths))
	l.ReturnConfirms = w.Pauses // a server that does not pause would close the connection sooner

	// The recovery sends requests, so it needs the reader and the monitor. It can also wait for a
	// quorum that only another member has.
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	search := newQuorumSearch(&c.connector, l, w)
	reading.Go(func() { search.run(ctx) })
	reading.Go(func() { l.Fail(c.receive(l)) })
	reading.Go(func() { c.monitor(l) })
	reading.Go(func() { c.feeds.syncClock(c, l) })
	reading.Go(func() { c.presentRenewals(ctx, l) })
	rc := recovery{c: c, link: l}
	stopPolling := c.pollQuorum(l)
	err := rc.run(w)
	stopPolling()
	if err != nil {
		return fmt.Errorf("failover to member %s failed: %w", w.Member, err)
	}

	c.activate(l, w)
	defer c.connected.Store(false)
	c.sessions.retryUnresolved()

	if c.connector.hasRelay(w) {
		reading.Go(func() { c.connector.useRelay(ctx, l, w) })
	}
	if c.connector.recordPath(l, w) {
		reading.Go(func() { c.connector.probeRelays(ctx, l) })
	}
	<-l.Done()
	return l.Err()
}

// receive handles frames from the member until the connection closes, and returns the cause.
func (c *Client) receive(l *protocol.Link) error {
	for {
		f, err := l.Read()
		if err != nil {
			return err
		}
		switch f.Kind {
		case protocol.KindResponse:
			c.rpc.mu.Lock()
			x := c.rpc.calls[f.Number]
			delete(c.rpc.calls, f.Number)
			c.rpc.mu.Unlock()
			switch {
			case x == nil: // the request was abandoned
			case x.urgent:
				x.done(f.Body, nil)
			default:
				c.inbox.putResponse(x, f.Body)
			}
		case protocol.KindConfirm:
			c.inbox.receipts.confirm(l, f.Number)
		case protocol.KindSessionConfirm:
			attachment := f.Number
			c.inbox.put(func() { c.sessions.confirmResponses(l, attachment) })
		case protocol.KindEvent:
			var ev protocol.Event
			if err := wire.Unmarshal(f.Body, &ev); err != nil {
				return err
			}
			c.inbox.put(func() { c.watches.deliverEvent(&ev) })
		case protocol.KindSessionLost:
			var why protocol.Failure
			if err := wire.Unmarshal(f.Body, &why); err != nil {
				return err
			}
			attachment := f.Number
			c.inbox.put(func() { c.sessions.handleLoss(attachment, why.Decode()) })
		case protocol.KindBatch, protocol.KindFeedEnded:
			if err := c.feeds.handleFrame(f); err != nil {
				return err
			}
		case protocol.KindUnchanged:
			if err := c.feeds.recordUnchanged(f.Body); err != nil {
				return err
			}
		case protocol.KindTopology:
			if err := c.topology.applyUpdate(f.Body, c.pin); err != nil {
				return err
			}
			c.rpc.recordQuorum(!c.Alone())
		case protocol.KindRoutes:
			if err := c.reroute(f.Body); err != nil {
				return err
			}
		default: // ignore frame kinds from newer releases
		}
	}
}
