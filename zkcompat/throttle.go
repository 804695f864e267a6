package zkcompat

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// throttle is a connection's rate-limiting state for Host.Gate. A throttled request waits before
// it is dispatched, and so do all later requests, which stay in the socket buffer.
//
// Clients observe only increased latency. They abandon a server that is silent for two thirds of
// the session timeout, so a request is delayed by at most a quarter of it.
type throttle struct {
	pass   *gate.Pass
	caller []tiers.Identity // the credentials for which pass was created
	// ticket is the rate limiter's reservation for the connection's next request. It is nil if none
	// has been requested or no limit applies.
	ticket *gate.Ticket
	// cancelWait interrupts the reader's wait for a rate limit. It is nil while the reader is not
	// waiting, and is guarded by output.mu.
	cancelWait func()
	events     eventDelay // guarded by output.mu
}

// cancelIfClosing interrupts the reader's wait for a rate limit if the connection is closing.
// Callers hold o.mu.
func (l *throttle) cancelIfClosing(o *output) {
	if l.cancelWait != nil && (o.dead != nil || o.leaving) {
		l.cancelWait()
	}
}

// maxDelayDivisor limits the delay of a throttled request to the session timeout divided by this
// value.
const maxDelayDivisor = 4

// passRateLimits reports whether the rate limits allow the request in body to proceed now. If wait
// is true, it blocks until they do, and returns an error if the connection closes first. Only the
// reader calls it.
func (c *conn) passRateLimits(body []byte, wait bool) (bool, error) {
	if c.throttle == nil && !c.srv.host.Gate.Any() {
		return true, nil
	}
	t := c.ticketOf(body)
	if t == nil || t.Try(time.Now()) {
		return true, nil
	}
	if !wait {
		return false, nil
	}
	return true, c.awaitTicket(t)
}

// ticketOf returns the rate limiter's reservation for the encoded request, or nil if no limit
// applies.
func (c *conn) ticketOf(body []byte) *gate.Ticket {
	if c.throttle == nil {
		c.out.mu.Lock()
		c.throttle = new(throttle)
		c.out.mu.Unlock()
	}
	l, g, caller := c.throttle, c.srv.host.Gate, c.out.caller
	if l.ticket != nil {
		return l.ticket
	}
	if l.pass == nil || len(caller) != len(l.caller) || &caller[0] != &l.caller[0] {
		client := clientOf(c, caller)
		l.pass, l.caller = gate.NewPass(client), caller
		c.out.mu.Lock()
		l.events.pass = gate.NewPass(client)
		c.out.mu.Unlock()
	}
	if !l.pass.Limited(g) {
		return nil
	}
	d := jute.NewDecoder(body)
	var h jute.RequestHeader
	if h.Decode(d) != nil || !gate.Limited(h.Op) {
		return nil
	}
	multi := decodeMultiPaths(h.Op, *d)
	now, f := time.Now(), d.Describe(h.Op)
	r := gate.Request{Op: h.Op, Path: rooted(f.Path), Multi: multi, Bytes: 4 + len(body),
		Arms: f.Watch && !hasWatch(c, h.Op, rooted(f.Path), d)}
	l.ticket = l.pass.Ask(g, &r, now, c.lease.Load().Timeout/maxDelayDivisor)
	return l.ticket
}

// decodeMultiPaths returns the paths of a multi or multiRead. It returns nil for any other request,
// and for a malformed one. d is positioned at the request body.
func decodeMultiPaths(op jute.Opcode, d jute.Decoder) *traffic.Multi {
	allowed := jute.MultiWrites
	if op == jute.OpMultiRead {
		allowed = jute.MultiReads
	} else if op != jute.OpMulti {
		return nil
	}
	ops, err := d.Multi(allowed)
	if err != nil {
		return nil // the request fails when it is dispatched
	}
	return multiPaths(ops)
}

// multiPaths returns the paths of a multi's operations, or nil if it has fewer than two.
func multiPaths(ops []jute.NodeOp) *traffic.Multi {
	if len(ops) < 2 {
		return nil
	}
	m := &traffic.Multi{Paths: make([]string, len(ops))}
	for i := range ops {
		m.Paths[i] = ops[i].Path
	}
	return m
}

// hasWatch reports whether the client already has the watch that a request would set. For addWatch,
// d must be positioned after the path.
func hasWatch(c *conn, op jute.Opcode, path string, d *jute.Decoder) bool {
	scope := tiers.ScopeData
	switch op {
	case jute.OpGetChildren, jute.OpGetChildren2:
		scope = tiers.ScopeChildren
	case jute.OpAddWatch:
		scope = tiers.ScopePersistent
		if d.Int() == jute.AddRecursive {
			scope = tiers.ScopeRecursive
		}
	}
	return c.srv.cfg.Tier.HasWatch(c, path, scope)
}

// awaitTicket blocks until the rate-limit ticket t admits the request, or the connection closes.
func (c *conn) awaitTicket(t *gate.Ticket) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	c.out.pause(cancel)
	t.Wait(ctx)
	c.out.resume()
	if err := c.closeReason(); err != nil {
		return err
	}
	if c.event.hungUp.Load() { // the client has disconnected, so drop its queued requests
		return errGone
	}
	if c.srv.logLimiter.allow("held", t.By()) {
		c.srv.cfg.Logger.Info("throttling a ZooKeeper client that exceeds a rate limit",
			"limit", t.By(), "client", c.remoteAddr(),
			"session", c.session().String(), "waited", t.Held().Round(time.Millisecond))
	}
	c.receivedAt = time.Now()
	return nil
}

// takeTicket attaches the current request's rate-limit reservation to its reply queue entry, which
// releases it when the request completes.
func (c *conn) takeTicket(s *slot) {
	if c.throttle != nil {
		s.ticket, c.throttle.ticket = c.throttle.ticket, nil
	}
}

// dropTicket releases the rate-limit reservation of a request that will not be dispatched.
func (c *conn) dropTicket() {
	if c.throttle != nil && c.throttle.ticket != nil {
		c.throttle.ticket.Done(time.Now(), 0)
		c.throttle.ticket = nil
	}
}

// pause lets the writer goroutines send the connection's output while its reader waits for a rate
// limit. The given callback is called if the connection starts to close.
func (o *output) pause(over func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.yieldToWriters()
	o.conn.throttle.cancelWait = over
	o.conn.throttle.cancelIfClosing(o)
}

// resume records that the connection's reader has finished waiting for a rate limit and sends
// replies itself again. It undoes pause.
func (o *output) resume() {
	o.mu.Lock()
	o.conn.throttle.cancelWait, o.readerActive = nil, true
	o.mu.Unlock()
}
