package zkcompat

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/lease"
)

var errLeaseUnconfirmed = errors.New("no quorum has confirmed the session, which may own " +
	"ephemeral znodes: connect to a server with a quorum")

// leaseGuard enforces the lease rule on one connection (ADR 35).
//
// A client considers itself connected for two thirds of the session timeout after any frame that
// it receives, and the server may be paused or partitioned before it can close the connection. The
// guard therefore holds all output while less than that remains of the lease. If no renewal is
// confirmed, it closes the connection shortly before the deadline. Its timer runs only while a
// renewal is overdue.
type leaseGuard struct {
	conn    *conn       // constant
	session *attachment // constant
	// holding keeps the output from being handed to the writers, which could only release it again.
	holding atomic.Bool

	mu      sync.Mutex // guards the fields below; never held together with output.mu
	tracker lease.Tracker
	// readOnly is set from a read-only handshake until a quorum confirms the session. The client
	// does not consider itself healthy, so its output is not held.
	readOnly bool
	stopped  bool
	timer    *time.Timer
	overdue  time.Time // when the remaining lease first became too short; otherwise zero
	blocked  time.Time // the last attempt to send while the lease was too short
}

// coversReadTimeout reports whether a client that receives a frame now times out by the deadline.
func coversReadTimeout(deadline time.Time, timeout time.Duration) bool {
	return deadline.IsZero() || time.Until(deadline) >= timeout*2/3
}

// pollDelay returns when to check a lease again after waiting for that long. Most renewals take one
// round trip; the backoff bounds the cost of an outage with many owners.
func pollDelay(waited, timeout time.Duration) time.Duration {
	return max(min(waited/4, timeout/30), 2*time.Millisecond)
}

// guardOf returns the guard of c, or nil if its session cannot own anything.
func guardOf(c *conn) *leaseGuard {
	if a := c.lease.Load(); a != nil {
		return a.guard.Load()
	}
	return nil
}

// deadline returns the session's current lease deadline, or the zero time if it needs no lease. g
// may be nil.
func (g *leaseGuard) deadline() time.Time {
	if g == nil {
		return time.Time{}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	deadline, _ := g.refresh()
	return deadline
}

// refresh returns the deadline and whether it permits sending. Callers hold mu.
func (g *leaseGuard) refresh() (deadline time.Time, sufficient bool) {
	a := g.session
	deadline = g.tracker.Update(g.conn.srv.leases.table.SafeUntil(a.ID), a.Timeout)
	if sufficient = coversReadTimeout(deadline, a.Timeout); sufficient {
		g.readOnly, g.overdue = false, time.Time{}
	}
	return deadline, sufficient
}

// isReadOnly reports whether the session was admitted as read-only and is still unconfirmed. g may
// be nil.
func (g *leaseGuard) isReadOnly() bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.readOnly {
		g.refresh()
	}
	return g.readOnly
}

// isHolding reports whether the output is held. g may be nil.
func (g *leaseGuard) isHolding() bool { return g != nil && g.holding.Load() }

// hold is called with the output claimed, before each batch. If the batch must wait, hold releases
// the claim and returns true; the guard restarts the output later. g may be nil.
func (g *leaseGuard) hold() bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	_, sufficient := g.refresh()
	exempt := g.readOnly || g.stopped
	g.mu.Unlock()
	c := g.conn
	if sufficient || exempt || c.out.closeReason() != nil {
		g.holding.Store(false)
		return false
	}
	// A client that accepts read-only mode keeps reading in that mode until it is disconnected.
	held := !c.restricted()
	if g.holding.Store(held); held {
		c.out.release() // release before starting the timer, which cannot restart a claimed output
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now, delay := time.Now(), pollDelay(0, 0)
	if g.overdue.IsZero() {
		g.overdue = now
	} else if now.Sub(g.blocked) < 2*delay && !g.stopped {
		return held // Resetting the timer on every attempt would keep it from firing.
	}
	if g.blocked = now; g.timer == nil {
		g.timer = time.AfterFunc(delay, g.poll)
	} else {
		g.timer.Reset(delay)
	}
	return held
}

// poll restarts the output once the lease is renewed, or closes the connection.
func (g *leaseGuard) poll() {
	c := g.conn
	switch waiting, lapsed := g.check(); {
	case lapsed:
		if c.srv.logLimiter.allow("lease", "") {
			c.srv.cfg.Logger.Warn("disconnecting a client that owns ephemeral znodes: no quorum "+
				"confirmed its session in time",
				"client", c.logName(), "session", c.session().String())
		}
		c.abort(errLeaseUnconfirmed)
	case !waiting || c.restricted():
		g.holding.Store(false)
		c.out.restart()
	}
}

// check classifies an overdue lease, and schedules the next poll if it is still waiting.
func (g *leaseGuard) check() (waiting, lapsed bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stopped {
		return false, false
	}
	cutoff, sufficient := g.refresh()
	if sufficient {
		return false, false
	}
	// The connection normally closes a safety margin before the deadline. If the lease became
	// overdue only within that margin, because the client was idle, allow the renewal until the
	// deadline itself.
	if early := cutoff.Add(-lease.Margin(g.session.Timeout)); g.overdue.Before(early) {
		cutoff = early
	}
	left := time.Until(cutoff)
	if left <= 0 {
		return false, true
	}
	g.timer.Reset(min(left, pollDelay(time.Since(g.blocked), g.session.Timeout)))
	return true, false
}

// stop ends enforcement, when the client closes its session or the connection ends. g may be nil.
func (g *leaseGuard) stop() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.holding.Store(false)
	if g.stopped = true; g.timer != nil {
		g.timer.Stop()
	}
}
