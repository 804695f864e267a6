package zkcompat

import (
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
)

// ledger records a listener's clients in its agent's [zkhost.Ledger], so that clients without locks
// can reconnect while no quorum is reachable. A nil ledger records nothing.
type ledger struct {
	srv    *Server
	shared *zkhost.Ledger
}

func openLedger(s *Server) *ledger {
	shared, err := s.host.Ledgers.Open(s.host.Dir)
	if err != nil {
		s.cfg.Logger.Warn("failed to load session ownership; clients from before the restart need a quorum to resume their sessions",
			"err", err)
	}
	return &ledger{srv: s, shared: shared}
}

// deadline returns the lease deadline with which a session resumes, given the last zxid that its
// client has seen.
func (l *ledger) deadline(id tiers.SessionID, seen tiers.Zxid) time.Time {
	if l == nil {
		return lease.Unknown()
	}
	return l.shared.Deadline(id, seen)
}

// record notes whether the session of c currently owns ephemeral znodes in the replicated tree.
func (l *ledger) record(c *conn) {
	a := c.lease.Load()
	if l == nil || a == nil {
		return
	}
	sent := tiers.Zxid(a.shown.Load()) // first, so that the deadline reflects all creates up to it
	l.shared.Record(a.ID, sent, a.guard.Load().deadline())
}

// forget removes the entry of a closed session.
func (l *ledger) forget(id tiers.SessionID) {
	if l == nil {
		return
	}
	l.shared.Forget(id)
}

// update records which connected clients own ephemeral znodes, drops old entries, and saves any
// changes to the file.
func (l *ledger) update() {
	if l == nil {
		return
	}
	for _, c := range l.srv.clients.list() {
		l.record(c)
	}
	if outage := l.srv.host.Alone(); !outage {
		l.shared.Prune(time.Now().Add(-ownershipRetention))
	}
	if err := l.shared.Save(); err != nil && l.srv.logLimiter.allow("ledger", "") {
		l.srv.cfg.Logger.Warn("failed to save session ownership; after a restart, clients will need a quorum to resume their sessions",
			"err", err)
	}
}
