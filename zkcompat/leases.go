package zkcompat

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/tiers"
)

const (
	// confirmTimeout limits how long a handshake waits for a quorum to confirm a session.
	confirmTimeout = 2 * time.Second
	// ownershipInterval is how often the server records which sessions own ephemeral znodes, and
	// forgets old rejected attempts to resume sessions.
	ownershipInterval = time.Second
	// ownershipRetention is how long the server remembers whether a disconnected session owned
	// ephemeral znodes, and whether attempts to resume it were rejected.
	ownershipRetention = 10 * time.Minute
	// maxRefusals limits how many rejected attempts to resume sessions the server remembers.
	maxRefusals = 1 << 18
)

// leases decides which sessions may be resumed, and which connections need a leaseGuard because
// their sessions may own ephemeral znodes.
type leases struct {
	srv    *Server
	table  tiers.SafeSessions // nil if the session table reports no deadlines
	clock  *sleepclock.Clock
	ledger *ledger // nil on members, which consult their tree

	mu       sync.Mutex
	refusals map[resumeAttempt]time.Time // the latest refusal of each attempt; guarded by mu
}

// resumeAttempt is the key that groups a client's repeated attempts to resume a session. If another
// server has served the client in between, its zxid is normally later, so that it gets a new key.
type resumeAttempt struct {
	id       tiers.SessionID
	password [16]byte
	seen     tiers.Zxid
}

func (l *leases) init(s *Server, table tiers.SafeSessions) {
	l.srv, l.clock, l.refusals = s, sleepclock.System(), make(map[resumeAttempt]time.Time)
	l.table = table
	if s.host.Agent || s.host.Dir != "" {
		l.ledger = openLedger(s)
	}
}

// run periodically records which sessions own ephemeral znodes, and forgets old rejected attempts
// to resume sessions, until the server closes.
func (l *leases) run() {
	tick := align.NewTicker(ownershipInterval)
	defer tick.Stop()
	for {
		select {
		case <-l.srv.ctx.Done():
			return
		case <-tick.C:
		}
		l.ledger.update()
		l.mu.Lock()
		maps.DeleteFunc(l.refusals, func(_ resumeAttempt, at time.Time) bool {
			return time.Since(at) > ownershipRetention
		})
		l.mu.Unlock()
	}
}

func (l *leases) newGuard(c *conn, a *attachment, deadline time.Time) *leaseGuard {
	g := &leaseGuard{conn: c, session: a}
	g.gate.Holder = lease.NewHolder(deadline, a.Timeout, l.clock.Slept())
	a.guard.Store(g)
	return g
}

// guardCreates gives a connection a leaseGuard before its first ephemeral create. That includes
// creates outside the replicated tree, because a route change can move the znode there. The guard
// has no effect until the session table reports a deadline. Only the connection's reader calls it.
func (l *leases) guardCreates(c *conn, ops []tiers.Op) {
	for i := range ops {
		if op := &ops[i]; op.Kind == tiers.OpCreate && op.Mode.IsEphemeral() && l.table != nil &&
			guardOf(c) == nil {
			l.newGuard(c, c.lease.Load(), time.Time{})
		}
	}
}

// resume decides whether a reconnecting client may continue its session, given the last zxid that
// it has seen. The session must already be attached. On error, it is detached.
func (l *leases) resume(ctx context.Context, c *conn, a *attachment, seen tiers.Zxid) error {
	if l.table == nil {
		return nil
	}
	g := l.newGuard(c, a, l.ledger.deadline(a.ID, seen))
	switch {
	case l.awaitConfirmation(ctx, g):
		return nil
	case c.readOnly:
		g.gate.ReadOnly = true // g is not shared yet
		return nil
	}
	l.table.Detach(a.Lease)
	return errLeaseUnconfirmed
}

// awaitConfirmation waits briefly until a quorum has renewed the session for long enough to answer
// the client's handshake safely, and reports whether it has.
func (l *leases) awaitConfirmation(ctx context.Context, g *leaseGuard) bool {
	a := g.session
	for start := time.Now(); ; {
		g.mu.Lock()
		_, confirmed := g.refresh()
		g.mu.Unlock()
		waited := time.Since(start)
		if confirmed || l.srv.host.Alone() || waited >= min(confirmTimeout, a.Timeout/3) ||
			g.conn.closeReason() != nil {
			return confirmed
		}
		l.table.Touch(a.ID)
		if retry.Sleep(ctx, pollDelay(waited, a.Timeout)) != nil {
			return false
		}
	}
}

// awaitQuorum delays the refusal of a handshake that has failed with err for lack of a quorum. It
// returns true if the quorum has returned meanwhile, so that the handshake must be repeated.
//
// kazoo doubles its reconnect delay after each attempt. Immediate refusals would soon make that
// exceed the session timeout, and the session would expire after the outage. Only the first refusal
// is immediate, because the client has yet to try the other servers.
func (l *leases) awaitQuorum(c *conn, q *jute.ConnectRequest, err error) bool {
	if q.SessionID == 0 {
		return false
	}
	s, attempt := l.srv, resumeAttempt{id: tiers.SessionID(q.SessionID)}
	attempt.seen = tiers.Zxid(q.LastZxidSeen)
	copy(attempt.password[:], q.Password)
	refused := (errors.Is(err, errLeaseUnconfirmed) || errors.Is(err, tiers.ErrUnavailable)) &&
		s.lacksQuorum()
	if !l.trackRefusal(attempt, refused) {
		return false
	}
	limit := min(time.Duration(q.Timeout)*time.Millisecond, s.cfg.HandshakeTimeout) * 9 / 10
	for time.Since(c.since) < limit && retry.Sleep(s.ctx, serviceProbeInterval) == nil {
		if _, open := s.hostActivity(c); !open || c.closeReason() != nil {
			return false
		}
		if !s.lacksQuorum() {
			return true
		}
	}
	return false
}

// trackRefusal records whether an attempt to resume a session was refused. It reports whether both
// this attempt and the client's previous one were refused.
func (l *leases) trackRefusal(attempt resumeAttempt, refused bool) (repeated bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, repeated = l.refusals[attempt]
	if !refused || !repeated && len(l.refusals) >= maxRefusals {
		delete(l.refusals, attempt)
		return false
	}
	l.refusals[attempt] = time.Now()
	return repeated
}
