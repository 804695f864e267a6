package sessions

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/tiers"
)

// Close ends the session in every tree in which it was opened. It succeeds immediately if the
// session has already ended or is closing.
//
// Close waits for the replicated tree only if the session owns ephemeral znodes there and the
// member has a quorum. In read-only mode, the close is submitted when the quorum returns. If this
// member stops before then, the session expires after its timeout.
func (m *Manager) Close(ctx context.Context, l tiers.Lease) *tiers.Pending {
	m.mu.Lock()
	s := m.sessions[l.ID]
	var err error
	_, moved := m.moved[l.ID]
	switch {
	case m.closed:
		err = tiers.ErrClosed
	case s == nil && moved, s != nil && s.generation != l.Grip:
		err = tiers.ErrSessionMoved
	case s == nil || s.closing:
		m.mu.Unlock()
		return tiers.Completed(tiers.Receipt{Zxid: m.cfg.Replicated.Zxid()}, nil)
	}
	if err != nil {
		m.mu.Unlock()
		return tiers.Completed(tiers.Receipt{Zxid: m.cfg.Replicated.Zxid()},
			&tiers.OpError{Op: "closeSession", Err: err})
	}
	s.cut, s.closing = nil, true
	m.mu.Unlock()
	// Lock s.order so that closing the session cannot overtake a transaction that is opening it in
	// a tier.
	s.order.Lock()
	defer s.order.Unlock()
	m.mu.Lock()
	opened, owns := s.opened, s.owns
	m.ended.record(l.ID, !m.openedHere(l.ID))
	m.mu.Unlock()
	m.endIn(closeTxn(l.ID), opened)
	if !opened.has(replicated) {
		m.forget(s)
		return tiers.Completed(tiers.Receipt{Zxid: m.cfg.Replicated.Zxid()}, nil)
	}
	if readOnly := m.cfg.Replicated.ReadOnly(); readOnly || !owns {
		m.mu.Lock()
		s.closePending = true
		m.mu.Unlock()
		if !readOnly {
			m.submitClose(s)
		}
		return tiers.Completed(tiers.Receipt{Zxid: m.cfg.Replicated.Zxid()}, nil)
	}
	p := new(tiers.Pending)
	m.cfg.Replicated.Submit(ctx, closeTxn(l.ID)).Then(func(r tiers.Receipt, err error) {
		m.forget(s)
		if errors.Is(err, tiers.ErrSessionExpired) {
			err = nil // the session and its ephemeral znodes are already deleted
		}
		p.Complete(r, err)
	})
	return p
}

func closeTxn(id tiers.SessionID) tiers.Txn {
	return tiers.Txn{Session: id, Ops: []tiers.Op{{Kind: tiers.OpCloseSession}}}
}

// submitPending submits the session closes and registrations that the replicated tree has not
// confirmed yet. It does nothing while the member has no quorum.
func (m *Manager) submitPending() {
	if m.cfg.Replicated.ReadOnly() {
		return
	}
	m.mu.Lock()
	var due []*session
	for _, s := range m.sessions {
		if s.closePending && !s.submitting {
			due = append(due, s)
		}
	}
	m.mu.Unlock()
	for _, s := range due {
		m.submitClose(s)
	}
	m.registerPending()
}

// submitClose submits the log entry that closes the session, unless an entry that closes it or
// records this member as its host is already in flight.
func (m *Manager) submitClose(s *session) {
	m.mu.Lock()
	if s.submitting {
		m.mu.Unlock()
		return
	}
	s.submitting = true
	unlisted, asOf := s.needsRegistration, s.arrivalZxid(m.cfg.Replicated)
	m.mu.Unlock()
	if unlisted { // register the session here first, because only its host may close it
		m.cfg.Replicated.Submit(context.Background(), openTxn(s.id, m.timeouts.Load().max, asOf))
	}
	m.cfg.Replicated.Submit(context.Background(), closeTxn(s.id)).Then(
		func(_ tiers.Receipt, err error) {
			if !errors.Is(err, tiers.ErrUnavailable) && !errors.Is(err, tiers.ErrUnknownOutcome) {
				m.forget(s)
				return
			}
			m.mu.Lock()
			s.submitting = false
			m.mu.Unlock()
		},
	)
}

// expireTxn returns a transaction that ends a session as expired, rather than closed by its client.
func expireTxn(id tiers.SessionID) tiers.Txn {
	return tiers.Txn{Session: id, Ops: []tiers.Op{{Kind: tiers.OpCloseSession, Expired: true}}}
}

// endIn submits txn, which ends a session, to each non-replicated tree in the given set. Failures
// are only logged.
func (m *Manager) endIn(txn tiers.Txn, in trees) {
	for t := range m.others(in) {
		t.Tier.Submit(context.Background(), txn).Then(
			func(_ tiers.Receipt, err error) {
				if err != nil && !errors.Is(err, tiers.ErrSessionExpired) {
					m.log.Warn("failed to close a session in a tier",
						"tier", t.Name, "session", txn.Session, "err", err)
				}
			})
	}
}
