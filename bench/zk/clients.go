package zk

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

const (
	// maxOpening limits the clients of one RunClients call that are opening their first session.
	maxOpening = 64
	// timerPeriod is the resolution of the clients' timers.
	timerPeriod = 50 * time.Millisecond
	// reconnectPause bounds the Java client's random pause before each reconnect. That client also
	// pauses this long whenever it has tried every server of its list.
	reconnectPause = time.Second
	// retryPause precedes the repetition of a request that returned an error.
	retryPause = 100 * time.Millisecond
	// WritePause is the time between the acknowledgement of a client's write and its next write.
	WritePause = 100 * time.Millisecond

	xidSetWatches = -8
	flagEphemeral = 1
)

// Client describes an application with one session. It creates its ephemeral znodes, and then
// either watches a znode or keeps writing one. If its session expires, it starts again.
type Client struct {
	Servers    []string // the addresses, in the order in which the client tries them
	Ephemerals []Ephemeral
	Watch      string // the znode to reread after each change, unless Write is set
	Write      string // the znode to overwrite repeatedly
}

// Ephemeral is an ephemeral znode that a client creates in each of its sessions.
type Ephemeral struct {
	Path string
	Data []byte
}

// Recorder receives the events of clients, which it identifies by their index.
type Recorder interface {
	Created(path string, session int64)
	Read(client int, data []byte) // data is valid only during the call
	Wrote(client int)
	Disconnected() // a client lost an established connection
	Expired()      // a server refused to resume a session
	Failed(err error)
}

// RunClients runs the clients on one event loop until ctx is done. They keep their sessions as
// ZooKeeper's Java client does at its defaults:
//
//   - A client pings after it has sent nothing for a third of the session timeout.
//   - It drops a connection that is silent for two thirds of the timeout. A connection attempt gets
//     the timeout divided by the number of servers.
//   - It then pauses for up to a second, and tries the next server of its list.
//   - It presents its session and its last zxid there, and restores its watch with setWatches.
//
// Like an application that uses Curator, it repeats a request that has failed.
func RunClients(ctx context.Context, clients []Client, timeout time.Duration, r Recorder) error {
	loop, err := newEventLoop(len(clients))
	if err != nil {
		return err
	}
	defer loop.close()
	g := &clientGroup{loop: loop, timeout: timeout, recorder: r, epoch: time.Now(),
		clients: make([]clientState, len(clients))}
	for i := range clients {
		g.clients[i].Client = &clients[i]
	}
	loop.connectRequest, loop.onOpen, loop.onReply = g.connectRequest, g.onOpen, g.onReply
	loop.reportPings = true
	loop.onLost = func(slot int, cause error) error {
		g.drop(slot, cause)
		return nil
	}
	var checked time.Duration
	return loop.run(func() bool {
		for g.opening < maxOpening && g.started < len(clients) {
			g.opening++
			g.started++
			g.dial(g.started - 1)
		}
		if now := g.now(); now-checked >= timerPeriod {
			checked = now
			for slot := range g.started {
				if err := g.checkTimers(slot, now); err != nil {
					g.drop(slot, err)
				}
			}
		}
		return ctx.Err() == nil
	})
}

// clientGroup is the state of RunClients. Only the event loop's goroutine uses it.
type clientGroup struct {
	loop     *eventLoop
	timeout  time.Duration // the requested session timeout
	recorder Recorder
	epoch    time.Time
	clients  []clientState // indexed by slot
	started  int           // the clients below this slot have started
	opening  int           // started clients that have never had a session
	out      []byte        // the buffer for encoding a request
}

// clientState is the state of one client. Its times count from the group's epoch.
type clientState struct {
	*Client
	server     int  // the index of the current or next server
	lastServer int  // the index of the last server that accepted the client
	opened     bool // the client has had a session

	sent, received time.Duration
	due            time.Duration // the earliest time of the next connection attempt or request
	xid            int32
	inFlight       jute.Opcode // 0 unless a request awaits its reply
	sessionState
}

// sessionState is the part of a client's state that an expiry resets.
type sessionState struct {
	id       int64
	password [jute.PasswordLen]byte
	timeout  time.Duration // as negotiated
	zxid     int64
	created  int  // the number of Ephemerals that the session owns
	conflict bool // the next ephemeral znode exists, so its owner must be checked
	watching bool
}

var errSilent = errors.New("the server did not respond in time")

func (g *clientGroup) now() time.Duration { return time.Since(g.epoch) }

func (g *clientGroup) dial(slot int) {
	c := &g.clients[slot]
	c.received = g.now()
	err := g.loop.dial(slot, c.Servers[c.server], slot)
	if err == nil {
		err = syscall.SetsockoptInt(g.loop.sockets[slot].fd, syscall.IPPROTO_TCP,
			syscall.TCP_NODELAY, 1)
	}
	if err != nil {
		g.drop(slot, err)
	}
}

// drop closes a client's connection, and schedules an attempt at its next server.
func (g *clientGroup) drop(slot int, cause error) {
	c := &g.clients[slot]
	g.recorder.Failed(fmt.Errorf("connection to %s: %w", c.Servers[c.server], cause))
	if g.loop.sockets[slot].hasSession {
		g.recorder.Disconnected()
	}
	if errors.Is(cause, zkclient.ErrExpired) && c.id != 0 {
		g.recorder.Expired()
		c.sessionState = sessionState{}
	}
	g.loop.disconnect(slot)
	g.loop.sockets[slot] = socket{fd: -1}
	c.inFlight = 0
	c.server = (c.server + 1) % len(c.Servers)
	c.due = g.now() + rand.N(reconnectPause)
	if c.server == c.lastServer {
		c.due += reconnectPause
	}
}

// checkTimers does the work that is due for a client. It returns an error if the connection failed.
func (g *clientGroup) checkTimers(slot int, now time.Duration) error {
	c, connection := &g.clients[slot], &g.loop.sockets[slot]
	switch {
	case connection.fd < 0:
		if now >= c.due {
			g.dial(slot)
		}
		return nil
	case !connection.hasSession:
		if now-c.received > g.timeout/time.Duration(len(c.Servers)) {
			return errSilent
		}
		return nil
	case now-c.received > c.timeout*2/3:
		return errSilent
	case now-c.sent >= c.timeout/3:
		c.sent = now
		return g.loop.write(slot, pingFrame)
	}
	return g.sendNext(slot, now)
}

func (g *clientGroup) connectRequest(slot int) []byte {
	c := &g.clients[slot]
	q := jute.ConnectRequest{LastZxidSeen: c.zxid, Timeout: int32(g.timeout.Milliseconds()),
		SessionID: c.id, Password: c.password[:], HasReadOnly: true}
	g.out = jute.EndFrame(q.Append(jute.BeginFrame(g.out[:0])), 0)
	return g.out
}

func (g *clientGroup) onOpen(slot int) error {
	c, granted, now := &g.clients[slot], &g.loop.granted, g.now()
	if !c.opened {
		c.opened = true
		g.opening--
	}
	if c.id != 0 && c.id != granted.SessionID {
		return fmt.Errorf("the server replaced session %#x: %w", c.id, zkclient.ErrExpired)
	}
	c.id, c.password = granted.SessionID, granted.Password
	c.timeout = time.Duration(granted.Timeout) * time.Millisecond
	c.lastServer, c.sent, c.received = c.server, now, now
	if c.watching {
		h := jute.RequestHeader{Xid: xidSetWatches, Op: jute.OpSetWatches}
		q := jute.SetWatches{Since: c.zxid, Data: []string{c.Watch}, Exist: []string{},
			Children: []string{}}
		g.out = jute.EndFrame(q.Append(h.Append(jute.BeginFrame(g.out[:0])), false), 0)
		return g.loop.write(slot, g.out)
	}
	return g.sendNext(slot, now)
}

// sendNext sends the client's next request, if one is due. A client has one request in flight.
func (g *clientGroup) sendNext(slot int, now time.Duration) error {
	c := &g.clients[slot]
	if c.watching || c.inFlight != 0 || now < c.due {
		return nil
	}
	q := jute.NodeOp{Op: jute.OpGetData, Path: c.Watch, Watch: true}
	switch {
	case c.conflict:
		q = jute.NodeOp{Op: jute.OpExists, Path: c.Ephemerals[c.created].Path}
	case c.created < len(c.Ephemerals):
		e := c.Ephemerals[c.created]
		q = jute.NodeOp{Op: jute.OpCreate, Path: e.Path, Data: e.Data, ACL: openACL,
			Flags: flagEphemeral}
	case c.Write != "":
		q = jute.NodeOp{Op: jute.OpSetData, Path: c.Write, Version: -1}
	}
	c.xid++
	c.inFlight, c.sent = q.Op, now
	h := jute.RequestHeader{Xid: c.xid, Op: q.Op}
	g.out = jute.EndFrame(q.Append(h.Append(jute.BeginFrame(g.out[:0]))), 0)
	return g.loop.write(slot, g.out)
}

func (g *clientGroup) onReply(slot int, r Reply) error {
	c, now := &g.clients[slot], g.now()
	c.received = now
	switch {
	case r.Xid == jute.XidPing:
		return nil
	case r.Xid == jute.XidEvent:
		c.watching = false
	case r.Xid == xidSetWatches:
		// The Java client ignores an error here, so a watch that was not restored stays silent.
		if r.Code != jute.CodeOK {
			g.recorder.Failed(fmt.Errorf("setWatches: code %d", r.Code))
		}
		c.zxid = max(c.zxid, r.Zxid)
	case r.Xid != c.xid:
		return fmt.Errorf("got a reply to request %d, want request %d", r.Xid, c.xid)
	default:
		c.zxid = max(c.zxid, r.Zxid)
		if err := g.finishRequest(slot, r, now); err != nil {
			g.recorder.Failed(err)
			c.due = now + retryPause
		}
		c.inFlight = 0
	}
	return g.sendNext(slot, now)
}

// finishRequest applies the reply to the request in flight. After an error, the client retries.
func (g *clientGroup) finishRequest(slot int, r Reply, now time.Duration) error {
	c := &g.clients[slot]
	c.conflict = r.Code == jute.CodeNodeExists
	if r.Code != jute.CodeOK {
		return fmt.Errorf("request with opcode %d: code %d", c.inFlight, r.Code)
	}
	switch c.inFlight {
	case jute.OpGetData:
		c.watching = true
		g.recorder.Read(slot, jute.NewDecoder(r.Body).Buffer())
	case jute.OpSetData:
		c.due = now + WritePause
		g.recorder.Wrote(slot)
	default: // a create, or the check of the owner after a conflict
		path := c.Ephemerals[c.created].Path
		if c.inFlight == jute.OpExists {
			var stat jute.Stat
			if err := stat.Decode(jute.NewDecoder(r.Body)); err != nil {
				return err
			}
			if stat.EphemeralOwner != c.id {
				return fmt.Errorf("create %s: session %#x owns it", path, stat.EphemeralOwner)
			}
		}
		c.created++
		g.recorder.Created(path, c.id)
	}
	return nil
}
