package zkcompat

import (
	"path/filepath"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/lease/leasefile"
	"github.com/strata-coord/strata/tiers"
)

// ledger maintains an agent's [lease.Ledger] and saves it in its directory, so that clients
// without locks can reconnect while no quorum is reachable. A nil ledger records nothing.
type ledger struct {
	srv    *Server
	file   string     // empty if the entries are not saved
	saving sync.Mutex // serializes writes of the file; taken before mu

	mu      sync.Mutex
	entries lease.Ledger // guarded by mu
	dirty   bool         // entries differ from the file; guarded by mu
}

func openLedger(s *Server) *ledger {
	l := &ledger{srv: s}
	if s.host.Dir != "" {
		l.file = filepath.Join(s.host.Dir, "ownership")
	}
	records, err := leasefile.Load[[]lease.LedgerRecord](l.file)
	if err != nil {
		s.cfg.Logger.Warn("failed to load session ownership; clients from before the restart need a quorum to resume their sessions",
			"err", err)
	}
	l.entries = lease.NewLedger(records, time.Now())
	return l
}

// deadline returns the lease deadline with which a session resumes, given the last zxid that its
// client has seen.
func (l *ledger) deadline(id tiers.SessionID, seen tiers.Zxid) time.Time {
	if l == nil {
		return lease.Unknown()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries.Deadline(id, seen)
}

// record notes whether the session of c currently owns ephemeral znodes in the replicated tree.
func (l *ledger) record(c *conn) {
	a := c.lease.Load()
	if l == nil || a == nil {
		return
	}
	sent := tiers.Zxid(a.shown.Load()) // first, so that the deadline reflects all creates up to it
	deadline := a.guard.Load().deadline()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dirty = l.entries.Record(a.ID, sent, deadline, time.Now()) || l.dirty
}

// forget removes the entry of a closed session.
func (l *ledger) forget(id tiers.SessionID) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.entries, id)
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
	l.saving.Lock()
	defer l.saving.Unlock()
	outage := l.srv.host.Alone()
	l.mu.Lock()
	if !outage {
		l.entries.Prune(time.Now().Add(-ownershipRetention))
	}
	if !l.dirty || l.file == "" {
		l.mu.Unlock()
		return
	}
	records := l.entries.Records()
	l.dirty = false
	l.mu.Unlock()
	if err := leasefile.Save(l.file, records); err != nil {
		l.mu.Lock()
		l.dirty = true
		l.mu.Unlock()
		if l.srv.logLimiter.allow("ledger", "") {
			l.srv.cfg.Logger.Warn("failed to save session ownership; after a restart, clients will need a quorum to resume their sessions",
				"err", err)
		}
	}
}
