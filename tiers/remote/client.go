package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// Config is what a Client needs. Members, or Find, and Dial are required.
type Config struct {
	// Members are addresses where agents are served. Some suffice: the others are learnt.
	Members []string
	// Find returns more of them. It is asked whenever the client looks for a member.
	Find func() []string
	// Dial connects to one of them.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// DialRelay connects to a relay itself that is at one of them; nil: none is asked for anything.
	DialRelay func(ctx context.Context, addr string) (net.Conn, error)
	// CutOff is the error of Dial at a relay that reaches no member now: it may have something in
	// its memory. Nil: there is no such error.
	CutOff error
	// Release is told to the members.
	Release string
	// Timeout is how long requests wait while no member can be reached. After that they fail at
	// once, until one can. Default 10s.
	Timeout time.Duration
	// Contracts are what the client assumes by prefix until a member tells it. None: nothing.
	Contracts map[string]tiers.Contract
	// Pins persists the pinned cluster. If nil, the pin lasts until Close.
	Pins   PinStore
	Logger *slog.Logger

	pieces bool        // the client only reads pieces of large values: see pieces.go
	pin    *clusterPin // shared with the primary client if pieces is set
}

const (
	defaultTimeout = 10 * time.Second
	// resumeTimeout is how long a new member may stand still while it takes over what the last one
	// had, however long all of that takes.
	resumeTimeout = 10 * time.Second
	// longestPause is between two rounds in which no member was reached.
	longestPause = time.Second
	// firstPause is the longest that a client waits before it looks for another member: those that
	// have lost the same one do not come together.
	firstPause = 50 * time.Millisecond
	// leaveTimeout bounds how long Close waits for the member's answer.
	leaveTimeout = 250 * time.Millisecond
)

// Client is a cluster's tree at the far end of a connection, with a session table. It connects by
// itself, and again when its member is gone. Its methods may be called concurrently.
type Client struct {
	cfg  Config
	log  *slog.Logger
	ctx  context.Context
	stop context.CancelFunc
	work sync.WaitGroup

	routes routes
	seen   atomic.Int64 // the greatest zxid that a member has shown
	floor  atomic.Int64 // what seen was when the connection began
	most   atomic.Int64 // the most data that a replicated txn may have
	from   atomic.Pointer[netip.Addr]

	inbox   inbox
	watches watches
	table   table
	feeds   feeds
	where   where
	way     way
	pieces  pieces

	pin      *clusterPin
	adoption adoption

	mu       sync.Mutex
	last     uint64            // number of the last request; guarded by mu
	requests requestid.Counter // IDs of writes without an xid; guarded by mu
	calls    map[uint64]*call  // those that are not answered; guarded by mu
	link     *link             // that takes requests; nil: none. Guarded by mu
	self     tiers.SessionID   // of writes that belong to none; 0: none. Guarded by mu
	at       string            // the member's name; guarded by mu
	refused  error             // why requests fail at once; guarded by mu
	why      error             // why no member was reached last; guarded by mu
	changed  chan struct{}     // closed when link or refused changes; guarded by mu
	tried    bool              // the first attempt to reach a member is over; guarded by mu

	server      time.Time // the member's clock when link began; guarded by mu
	qualifyXids bool      // welcome.WriteIDs of link; guarded by mu

	connections int64 // to members, so far; guarded by mu
	resent      int64 // see Stats; guarded by mu

	lostAt time.Time // when there was last a link; written by run under mu
}

var (
	_ tiers.Tier         = (*Client)(nil)
	_ tiers.SafeSessions = (*table)(nil)
)

// Open returns a client that is connecting: see Ready. Error: tiers.ErrBadArguments.
func Open(cfg Config) (*Client, error) {
	if len(cfg.Members) == 0 && cfg.Find == nil || cfg.Dial == nil {
		return nil, fmt.Errorf("remote: %w: no members to connect to", tiers.ErrBadArguments)
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Timeout == 0 {
		cfg.Timeout = defaultTimeout
	}
	c := &Client{
		cfg: cfg, log: cfg.Logger, calls: make(map[uint64]*call), changed: make(chan struct{}),
		lostAt: time.Now(), pin: cmp.Or(cfg.pin, newClusterPin(cfg.Pins)),
	}
	c.routes.init(cfg.Contracts)
	c.way.c, c.adoption.c = c, c
	c.most.Store(maxTxn)
	c.inbox.init()
	c.watches.init(c.Contract)
	c.table.init(c)
	c.feeds.init()
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.work.Go(func() { c.inbox.run(c.ctx) })
	c.work.Go(c.run)
	c.work.Go(c.table.run)
	if cfg.Pins != nil {
		c.work.Go(func() { c.pin.persist(c.ctx, c.log) })
	}
	return c, nil
}

// Close ends the connection. Sessions that are open live on until their timeouts.
func (c *Client) Close() error {
	c.table.leave()
	c.stop()
	c.pieces.close()
	c.work.Wait()
	c.lose()
	c.giveUp(&tiers.OpError{Op: "agent", Err: tiers.ErrClosed})
	c.inbox.drain()
	return nil
}

// Sessions is the member's session table.
func (c *Client) Sessions() tiers.SafeSessions { return &c.table }

// Touch notes a heartbeat.
func (c *Client) Touch(id tiers.SessionID) { c.table.Touch(id) }

// Zxid is the latest state of the replicated tree that a member has shown.
func (c *Client) Zxid() tiers.Zxid { return tiers.Zxid(c.seen.Load()) }

// note raises Zxid. It runs in the inbox goroutine, before a response with zxid z is delivered.
func (c *Client) note(z int64) {
	c.watches.deferred.resolve(c, z)
	for {
		old := c.seen.Load()
		if z <= old || c.seen.CompareAndSwap(old, z) {
			return
		}
	}
}

var errNobody = fmt.Errorf("%w: no member could be reached yet", tiers.ErrUnavailable)

// run keeps a connection until Close.
func (c *Client) run() {
	pause := firstPause
	defer c.way.rejoin()
	for c.ctx.Err() == nil {
		l, w, err := c.way.connect()
		found := err == nil
		if found {
			c.way.rejoin()
			if err = c.serve(l, w); c.ctx.Err() != nil {
				return
			}
			c.log.Info("the connection to the member has ended", "member", w.Member, "err", err)
		}
		c.mu.Lock()
		c.why = err
		if !c.tried {
			c.tried = true
			c.tell()
		}
		c.mu.Unlock()
		if c.Member() != "" { // the connection that has just ended was in use
			pause = firstPause
		} else if time.Since(c.lostAt) > c.cfg.Timeout {
			c.giveUp(fmt.Errorf("%w: no member can be reached: %w", tiers.ErrUnavailable, err))
		}
		if found {
			c.lose()
		} else {
			c.way.flee()
		}
		select {
		case <-time.After(rand.N(pause)):
		case <-c.ctx.Done():
		}
		pause = min(2*pause, longestPause)
	}
}

// lose forgets the connection, and fails what was for it alone.
func (c *Client) lose() {
	c.mu.Lock()
	if c.link != nil {
		c.lostAt = time.Now()
		c.link, c.at = nil, ""
		c.tell()
	}
	c.way.seeks = false
	var own []*call
	for n, x := range c.calls {
		if x.link != nil {
			delete(c.calls, n)
			own = append(own, x)
		}
	}
	c.mu.Unlock()
	c.feeds.lose()
	for _, x := range own {
		x.done(nil, errLost)
	}
}

var errLost = fmt.Errorf("%w: the connection to the member is lost", tiers.ErrUnavailable)

// tell wakes those who wait for changed. Callers hold mu.
func (c *Client) tell() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// giveUp fails all requests, and those to come until there is a connection. What a relay is asked
// goes on.
func (c *Client) giveUp(err error) {
	c.mu.Lock()
	if c.link != nil { // meanwhile there is one
		c.mu.Unlock()
		return
	}
	calls := make(map[uint64]*call, len(c.calls))
	for n, x := range c.calls {
		if x.link == nil {
			delete(c.calls, n)
			calls[n] = x
		}
	}
	c.refused = err
	c.tell()
	c.mu.Unlock()
	for _, n := range slices.Sorted(maps.Keys(calls)) {
		calls[n].abandon(err)
	}
}

// serve uses a new connection until it ends, and returns why that was.
func (c *Client) serve(l *link, w *welcome) error {
	var reading sync.WaitGroup
	defer l.wait()
	defer reading.Wait()
	defer l.fail(errUnused)
	stop := context.AfterFunc(c.ctx, func() { l.fail(tiers.ErrClosed) })
	defer stop()
	c.where.learn(w.Members, w.Cut) // before receive, which may hear of later ones
	if c.most.Store(maxTxn); w.MaxTxn > 0 {
		c.most.Store(int64(min(w.MaxTxn, maxTxn)))
	}
	c.routes.take(pathsOf(w.Paths))
	reading.Go(func() { l.fail(c.receive(l)) })
	reading.Go(func() { c.listen(l) })
	reading.Go(func() { c.feeds.keepTime(c, l) })
	if err := c.resume(l, w); err != nil {
		return fmt.Errorf("member %s does not take over: %w", w.Member, err)
	}
	wasCut := c.Cut()
	c.begin(l, w)
	if wasCut || time.Since(c.lostAt) >= failoverGrace {
		repeatReports(c, l)
	}
	c.table.fetchAway()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	if c.way.hasRelay(w) {
		reading.Go(func() { c.way.useRelay(ctx, l, w) })
	}
	if c.way.settled(l, w) {
		reading.Go(func() { c.way.goHome(ctx, l) })
	}
	<-l.done
	return l.reason()
}

// errSilent: the connection stands, and nothing comes: the member's machine may be gone.
var errSilent = errors.New("the member is silent")

// pingEvery is how long a client that waits for an answer hears nothing before it makes sure that
// its member is there, and how long it then waits.
const pingEvery = time.Second

// listen ends a connection on which nothing is heard. While there are only sessions to keep, it
// asks later: their heartbeats are answered.
func (c *Client) listen(l *link) {
	heard, since := uint64(0), time.Now() // what was heard last, and when
	asked := false
	for {
		least := c.table.shortest()
		select {
		case <-time.After(min(pingEvery, max(least/6, 50*time.Millisecond))):
		case <-l.done:
			return
		}
		if now := l.heard.Load(); now != heard {
			heard, since, asked = now, time.Now(), false
			continue
		}
		c.mu.Lock()
		waits := len(c.calls) > 0
		c.mu.Unlock()
		switch {
		case asked:
			l.fail(errSilent)
			return
		case waits || time.Since(since) > least/4:
			asked = true
			c.start(&call{kind: kindPing, link: l, urgent: true, done: func([]byte, error) {}})
		}
	}
}
