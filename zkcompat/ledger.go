package zkcompat

import (
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

// ledger records which of an agent's clients own ephemeral znodes in the replicated tree, so that
// the other clients can reconnect while no quorum is reachable. A client that has acquired a lock
// since its entry was recorded, through any server, presents a later zxid than the entry has. An
// outdated entry is therefore safe.
//
// A nil ledger records nothing.
type ledger struct {
	srv    *Server
	saving sync.Mutex // serializes writes of the file; taken before mu

	mu      sync.Mutex
	entries map[tiers.SessionID]ledgerEntry // guarded by mu
	dirty   bool                            // entries differ from the file; guarded by mu
}

type ledgerEntry struct {
	ledgerRecord
	recorded time.Time
}

// ledgerRecord is the part of a session's ownership information that is saved to
// Config.OwnershipFile.
type ledgerRecord struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  tiers.SessionID
	Zxid     tiers.Zxid // the highest zxid sent to the client
	Owns     bool
}

func openLedger(s *Server) *ledger {
	records, err := lease.Load[[]ledgerRecord](s.cfg.OwnershipFile)
	if err != nil {
		s.cfg.Logger.Warn("failed to load session ownership; clients from before the restart "+
			"need a quorum to resume their sessions",
			"err", err)
	}
	l := &ledger{srv: s, entries: make(map[tiers.SessionID]ledgerEntry, len(records))}
	for _, r := range records {
		l.entries[r.Session] = ledgerEntry{r, time.Now()}
	}
	return l
}

// deadline returns the lease deadline with which a session resumes, given the last zxid that its
// client has seen. The result is zero if the session is known to own no ephemeral znodes,
// lease.Unconfirmed() if it owns some, and lease.Unknown() otherwise.
func (l *ledger) deadline(id tiers.SessionID, seen tiers.Zxid) time.Time {
	if l == nil {
		return lease.Unknown()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch e, known := l.entries[id]; {
	case e.Owns:
		return lease.Unconfirmed()
	case known && seen <= e.Zxid:
		return time.Time{}
	}
	return lease.Unknown()
}

// record notes whether the session of c currently owns ephemeral znodes in the replicated tree.
func (l *ledger) record(c *conn) {
	a := c.lease.Load()
	if l == nil || a == nil {
		return
	}
	// Load the last zxid sent to the client first, and only then check whether its session owns
	// ephemeral znodes (has a lease deadline). The record then reflects every ephemeral create up
	// to that zxid.
	r := ledgerRecord{Session: a.ID, Zxid: tiers.Zxid(a.shown.Load())}
	deadline := a.guard.Load().deadline()
	if lease.IsUnknown(deadline) {
		return
	}
	r.Owns = !deadline.IsZero()
	l.mu.Lock()
	defer l.mu.Unlock()
	old, known := l.entries[a.ID]
	if r.Zxid >= old.Zxid && (known || len(l.entries) < maxOwnershipRecords) {
		l.entries[a.ID] = ledgerEntry{r, time.Now()}
		l.dirty = l.dirty || r != old.ledgerRecord
	}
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
	cfg := &l.srv.cfg
	for _, c := range l.srv.clients.list() {
		l.record(c)
	}
	l.saving.Lock()
	defer l.saving.Unlock()
	now, outage := time.Now(), cfg.Alone()
	var records []ledgerRecord
	l.mu.Lock()
	save := l.dirty && cfg.OwnershipFile != ""
	l.dirty = false
	for id, e := range l.entries {
		if !outage && now.Sub(e.recorded) > ownershipRetention {
			delete(l.entries, id)
		} else if save {
			records = append(records, e.ledgerRecord)
		}
	}
	l.mu.Unlock()
	if !save {
		return
	}
	if err := lease.Save(cfg.OwnershipFile, records); err != nil {
		l.mu.Lock()
		l.dirty = true
		l.mu.Unlock()
		if l.srv.logLimiter.allow("ledger", "") {
			cfg.Logger.Warn("failed to save session ownership; after a restart, clients will "+
				"need a quorum to resume their sessions",
				"err", err)
		}
	}
}
