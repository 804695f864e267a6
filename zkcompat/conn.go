package zkcompat

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat/jute"
)

const (
	// smallFrame is the longest body that stays in the reader's buffer.
	smallFrame = 1 << 10
	// largeFrame is the longest body that is read without waiting for memory.
	largeFrame = 64 << 10
	// lingerTimeout is how long the last replies may take when a connection ends in order, and
	// hangUpTimeout how long the client may take to hang up after that.
	lingerTimeout = 10 * time.Second
	hangUpTimeout = time.Second
)

// conn is one client's connection. Either a goroutine reads it (stream.go), or an event loop
// (eventconn_linux.go). The reader owns it, and all fields without a remark.
type conn struct {
	srv    *Server
	remote netip.Addr // constant, as is port
	port   uint16     // 0: the stream knows the client's address
	asked  uint32     // the latest period in which srv.shares has counted it
	since  time.Time  // constant
	stream *stream    // nil: an event loop reads the connection. Constant once there is a session
	event  eventConn  // unused if there is a stream

	out  output
	seen int64 // the greatest zxid in a reply. Owned by the sender

	last    *tiers.Pending // the newest request to a tier; the next read follows it
	login   login
	heard   time.Time // when the current requests arrived
	toll    *toll     // nil: no limit was set since it came. Written under out.mu
	account *account  // guarded by srv.memory.mu; nil: there is none

	lease atomic.Pointer[attachment] // nil before the handshake

	stored   int32 // bytes that srv.memory holds for a request that arrives; negative: see protect
	borrowed bool  // the current body is in a buffer that will be reused
	// weighed: a request was opened that takes more memory than its bytes: see output.spare
	weighed bool
	// readOnly: the client accepts read-only mode, as it said at the handshake. Constant from then
	// on.
	readOnly bool
	ended    bool // the session was closed, or has another holder

	encrypted atomic.Bool // the connection uses TLS; for goroutines that don't own it
	// leaving: the server closes. To be set before the reader is woken.
	leaving atomic.Bool
}

var _ tiers.Watcher = (*conn)(nil)

// who returns the client's address and its tag, for logs. Callers don't hold out.mu.
func (c *conn) who() string {
	if _, tag := namesOf(c.Identities()); tag != "" {
		return c.from() + " (" + tag + ")"
	}
	return c.from()
}

// from returns the client's address.
func (c *conn) from() string {
	if c.port != 0 {
		return netip.AddrPortFrom(c.remote, c.port).String()
	}
	return c.stream.nc.RemoteAddr().String()
}

func (c *conn) session() tiers.SessionID {
	if l := c.lease.Load(); l != nil {
		return l.ID
	}
	return 0
}

func newConn(s *Server, remote netip.Addr) *conn {
	c := &conn{srv: s, remote: remote, since: time.Now()}
	c.out.init(c, nil) // see add
	c.event.conn = c
	return c
}

// serve runs a stream until it ends. For other connections it does what may block, until the event
// loop has them again.
func (c *conn) serve() {
	if c.stream == nil {
		c.event.attend()
		return
	}
	c.ends(c.stream.serve())
	c.srv.clients.remove(c)
}

// ends logs why a connection has ended.
func (c *conn) ends(err error) {
	if !c.srv.cfg.Logger.Enabled(context.Background(), slog.LevelDebug) {
		return // what follows costs more than it seems
	}
	if err == nil {
		err = c.out.deadWith()
	}
	c.srv.cfg.Logger.Debug("connection ends", "client", c.who(), "session", c.session().String(),
		"why", err)
}

// over returns why the connection must end; nil: it goes on.
func (c *conn) over() error {
	if c.leaving.Load() {
		return errLeaving
	}
	return c.out.deadWith()
}

// retire removes the connection's watches and detaches its session. Reads that are answered later
// remove theirs: see answered.
func (c *conn) retire() {
	c.dropTicket()
	guardOf(c).stop()
	c.srv.cfg.Tier.Unwatch(c, "", tiers.ScopeAny)
	if l := c.lease.Load(); l != nil && !c.ended {
		c.srv.leases.ledger.record(c)
		c.srv.cfg.Sessions.Detach(l.Lease)
		c.tellLeft()
	} else if l != nil {
		c.srv.leases.ledger.forget(l.ID)
	}
	c.out.mu.Lock()
	c.srv.totals.outstanding.Add(-int64(len(c.out.slots)))
	c.out.retire()
	c.out.mu.Unlock()
}

// errOrderly ends the reader after the last request. Earlier requests are still answered.
var errOrderly = errors.New("the last request was read")

// weigh notes that the request in s has that many parts, which take more memory than their bytes.
func (c *conn) weigh(s *slot, parts, each int) {
	if parts > lightParts {
		s.weight, c.weighed = parts*each, true
	}
}

// The approximate memory of one part of a request. Up to lightParts parts are not counted.
const (
	lightParts  = 64
	writeWeight = 300
	readWeight  = 1000
)

// keep returns a copy of b if its buffer will be reused.
func (c *conn) keep(b []byte) []byte {
	if c.borrowed && b != nil {
		return append([]byte{}, b...)
	}
	return b
}

// wake makes the reader check whether the connection has ended.
func (c *conn) wake() {
	if c.stream == nil {
		c.event.resume()
		return
	}
	// fails only on a closed connection: that wakes it too
	_ = c.stream.nc.SetReadDeadline(time.Unix(1, 0))
}

// abort ends the connection. Any goroutine may call it; it does not block.
func (c *conn) abort(why error) {
	c.out.kill(why)
	c.wake()
}

// Notify sends an event. It implements [tiers.Watcher].
func (c *conn) Notify(ev tiers.Event) {
	if c.out.notify(ev) {
		c.srv.cfg.Logger.Warn("closing a connection whose client does not take its events: it "+
			"will re-read what it watches", "client", c.who(), "backlog_bytes", maxEventBytes)
		c.abort(errTakenTooSlow)
	}
}

// Identities are the client's credentials. It implements [tiers.IdentifiedWatcher].
func (c *conn) Identities() []tiers.Identity {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	return c.out.caller
}

// cut ends the connection because it has lost its session.
func (c *conn) cut(why error) {
	c.abort(why)
}

// leave ends the connection in order: the requests that have arrived are answered. Any goroutine
// may call it.
func (c *conn) leave() {
	c.leaving.Store(true)
	c.out.leave()
	c.wake()
}

// wind sends what is due and, if the connection ends in order, the replies to all requests. Nothing
// is sent afterwards. polite reports that the client should get a moment to hang up: closing a
// socket with unread input could destroy the last replies.
func (c *conn) wind(err error) (polite bool) {
	if c.out.settle() {
		c.send() // also before a request that ends the connection
	}
	if errors.Is(err, errOrderly) || c.leaving.Load() && c.out.deadWith() == nil {
		limit := lingerTimeout
		if c.leaving.Load() {
			limit = hangUpTimeout
		}
		polite = c.out.finish(limit) && !c.leaving.Load()
	}
	c.out.kill(err)
	return polite
}

// submit passes a txn to the tier. The answer fills s.
func (c *conn) submit(s *slot, ops ...tiers.Op) error {
	c.srv.leases.guardCreates(c, ops)
	if !c.open(s) {
		return errGone
	}
	p := c.srv.cfg.Tier.Submit(context.Background(),
		tiers.Txn{Session: c.session(), Request: requestID(c.lease.Load().xids.Epoch(), s.xid),
			Caller: c.out.caller, Ops: ops, Waited: true})
	c.last = p
	p.Then(s.answer)
	return nil
}

// requestID returns the ID under which the outcome of the current request is recorded. If the
// client has restarted its xids, the ID is qualified so that earlier seals do not match it.
func requestID(epoch requestid.Epoch, xid int32) tiers.RequestID {
	if xid <= 0 {
		return 0 // those that the protocol has taken
	}
	if epoch.Restarted() {
		return epoch.Qualify(tiers.RequestID(xid))
	}
	return tiers.RequestID(xid)
}

// follow places a read behind the connection's earlier requests.
func (c *conn) follow(q tiers.Query, then func(tiers.Receipt, error)) {
	after := c.last
	if !c.waits() {
		after = nil
	}
	q.Caller, q.Session, q.Local = c.out.caller, c.session(), c.readOnly
	q.AtLeast = c.out.least()
	c.last = c.srv.cfg.Tier.Follow(context.Background(), q, after)
	c.last.Then(then)
}

// waits reports whether the newest request to a tier is still unanswered.
func (c *conn) waits() bool {
	if c.last == nil {
		return false
	}
	return !c.last.Answered()
}

// open gives s its place in the order of replies. It returns false if the connection has ended.
func (c *conn) open(s *slot) bool {
	s.at = c.heard
	c.srv.shares.ask(c)
	c.srv.totals.outstanding.Add(1)
	if !c.out.open(s) {
		c.srv.totals.outstanding.Add(-1)
		if s.ticket != nil {
			s.ticket.Done(time.Now(), 0)
		}
		return false
	}
	return true
}

// answered fills s. The caller must not use s afterwards.
func (c *conn) answered(s *slot, r tiers.Receipt, err error) {
	why := s.refuseLarge(r.View.Data, err)
	alive := c.out.fill(s, func() { s.receipt, s.err, s.fatal = r, why, moved(why) })
	if !alive && s.arm.scope != 0 {
		// it was armed after the connection was taken down
		c.srv.cfg.Tier.Unwatch(c, "", tiers.ScopeAny)
	}
}

// reply answers a request that needs no tier.
func (c *conn) reply(s *slot, code jute.Code) error {
	if !c.open(s) {
		return errGone
	}
	c.out.fill(s, func() { s.code, s.receipt.Zxid = code, s.floor })
	return nil
}
