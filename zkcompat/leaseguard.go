package zkcompat

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

var errLeaseUnconfirmed = errors.New("no quorum has confirmed the session, which may own ephemeral znodes: connect to a server with a quorum")

// leaseGuard ensures that a client that owns ephemeral znodes, such as locks, does not consider
// itself connected after its session may have expired. It holds all output while its [lease.Gate]
// is closed, and closes the connection if no renewal is confirmed in time. Its timer runs only
// while a renewal is overdue.
type leaseGuard struct {
	conn    *conn       // constant
	session *attachment // constant
	// holding is set while output is withheld until the session's lease is renewed. It avoids
	// waking writer goroutines that could send nothing.
	holding atomic.Bool
	written atomic.Int64 // the zxid of the connection's latest write

	mu      sync.Mutex // guards the fields below; never held together with output.mu
	gate    lease.Gate
	stopped bool
	timer   *time.Timer
	blocked time.Time // the last attempt to send while the gate was closed
}

// pollDelay returns the delay until the next check for a lease renewal, which grows with the time
// already waited. Most renewals take one round trip; the backoff bounds the cost of an outage that
// affects many sessions.
func pollDelay(waited, timeout time.Duration) time.Duration {
	return max(min(waited/4, timeout/30), 2*time.Millisecond)
}

// guardOf returns the leaseGuard of c, or nil if its session cannot own ephemeral znodes.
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

// recordWrite records the zxid of a write, which may have acquired a lock. g may be nil.
func (g *leaseGuard) recordWrite(z tiers.Zxid) {
	for g != nil {
		if old := g.written.Load(); int64(z) <= old || g.written.CompareAndSwap(old, int64(z)) {
			return
		}
	}
}

// allowsRewind reports whether the client's zxid may go back to z. That must not hide a lock from
// the next server; see leases.resume. g may be nil.
func (g *leaseGuard) allowsRewind(z tiers.Zxid) bool {
	return g.deadline().IsZero() || z >= max(g.session.resumedAt, tiers.Zxid(g.written.Load()))
}

// refresh returns the session's current lease deadline, and whether enough time remains to send to
// the client. Callers hold mu.
func (g *leaseGuard) refresh() (deadline time.Time, sufficient bool) {
	l := &g.conn.srv.leases
	reported := l.table.SafeUntil(g.session.ID)
	return g.gate.Update(reported, lease.Instant{Slept: l.clock.Slept(), Time: time.Now()})
}

// isReadOnly reports whether the session was admitted as read-only and is still unconfirmed. g may
// be nil.
func (g *leaseGuard) isReadOnly() bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.gate.ReadOnly {
		g.refresh()
	}
	return g.gate.ReadOnly
}

// isHolding reports whether output to the client is withheld until its session's lease is renewed.
// g may be nil.
func (g *leaseGuard) isHolding() bool { return g != nil && g.holding.Load() }

// hold reports whether the next batch of output must wait until the session's lease is renewed. The
// caller must have the exclusive right to send. If hold returns true, it has given up that right,
// and resumes sending itself later. g may be nil.
func (g *leaseGuard) hold() bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	_, sufficient := g.refresh()
	exempt := g.gate.ReadOnly || g.stopped
	g.mu.Unlock()
	c := g.conn
	if sufficient || exempt || c.out.closeReason() != nil {
		g.holding.Store(false)
		return false
	}
	// Withhold output until a quorum renews the session, except from a client in read-only mode,
	// which may keep reading until it is disconnected.
	held := !c.acceptsStale()
	g.holding.Store(held)
	if held {
		c.out.release() // release before starting the timer, which cannot restart a claimed output
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now, delay := time.Now(), pollDelay(0, 0)
	if !g.gate.Block(now) && now.Sub(g.blocked) < 2*delay && !g.stopped {
		return held // Resetting the timer on every attempt would keep it from firing.
	}
	g.blocked = now
	if g.timer == nil {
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
			c.srv.cfg.Logger.Warn("disconnecting a client that owns ephemeral znodes: no quorum confirmed its session in time",
				"client", c.logName(), "session", c.session().String())
		}
		c.abort(errLeaseUnconfirmed)
	case !waiting:
		g.holding.Store(false)
		c.out.restart()
	}
}

// check reports whether the session is still waiting for an overdue renewal by a quorum, or has run
// out of time, so that its connection must close. While it is waiting, check schedules another
// check.
func (g *leaseGuard) check() (waiting, lapsed bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stopped {
		return false, false
	}
	deadline, sufficient := g.refresh()
	if sufficient {
		return false, false
	}
	left := time.Until(g.gate.Cutoff(deadline))
	if left <= 0 {
		return false, true
	}
	g.timer.Reset(min(left, pollDelay(time.Since(g.blocked), g.session.Timeout)))
	return true, false
}

// stop disables the guard, when the client closes its session or the connection ends. g may be nil.
func (g *leaseGuard) stop() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.holding.Store(false)
	g.stopped = true
	if g.timer != nil {
		g.timer.Stop()
	}
}
