package sessions

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/tiers"
)

// Close ends the session, in every tier where it was opened. What ended before, or is ending, needs
// no Close. In read-only mode it is not waited for the replicated tree, which learns of it when the
// majority is back; if this member stops before, the session ends there by its timeout.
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
	case s == nil || s.ending:
		m.mu.Unlock()
		return tiers.Completed(tiers.Receipt{Zxid: m.cfg.Replicated.Zxid()}, nil)
	}
	if err != nil {
		m.mu.Unlock()
		return tiers.Completed(tiers.Receipt{Zxid: m.cfg.Replicated.Zxid()},
			&tiers.OpError{Op: "closeSession", Err: err})
	}
	s.cut, s.ending = nil, true
	m.mu.Unlock()
	// Behind an opening that is just being submitted.
	s.order.Lock()
	defer s.order.Unlock()
	m.mu.Lock()
	opened, owns := s.opened, s.owns
	m.over.note(l.ID, !m.opened(l.ID))
	m.mu.Unlock()
	m.endIn(closeTxn(l.ID), opened)
	if !opened.has(replicated) {
		m.forget(s)
		return tiers.Completed(tiers.Receipt{Zxid: m.cfg.Replicated.Zxid()}, nil)
	}
	if readOnly := m.cfg.Replicated.ReadOnly(); readOnly || !owns {
		m.mu.Lock()
		s.owed = true
		m.mu.Unlock()
		if !readOnly {
			m.settleOne(s)
		}
		return tiers.Completed(tiers.Receipt{Zxid: m.cfg.Replicated.Zxid()}, nil)
	}
	p := new(tiers.Pending)
	m.cfg.Replicated.Submit(ctx, closeTxn(l.ID)).Then(func(r tiers.Receipt, err error) {
		m.forget(s)
		if errors.Is(err, tiers.ErrSessionExpired) {
			err = nil // it is gone, and what it owned
		}
		p.Complete(r, err)
	})
	return p
}

func closeTxn(id tiers.SessionID) tiers.Txn {
	return tiers.Txn{Session: id, Ops: []tiers.Op{{Kind: tiers.OpCloseSession}}}
}

// settle tells the replicated tree, once there is a majority again, of the sessions that were
// closed in read-only mode, and of those that came to this member.
func (m *Manager) settle() {
	if m.cfg.Replicated.ReadOnly() {
		return
	}
	m.mu.Lock()
	var due []*session
	for _, s := range m.sessions {
		if s.owed && !s.telling {
			due = append(due, s)
		}
	}
	m.mu.Unlock()
	for _, s := range due {
		m.settleOne(s)
	}
	m.listAll()
}

// settleOne tells the replicated tree that a session was closed, unless it is being told.
func (m *Manager) settleOne(s *session) {
	m.mu.Lock()
	if s.telling {
		m.mu.Unlock()
		return
	}
	s.telling = true
	unlisted, asOf := s.unlisted, s.here(m.cfg.Replicated)
	m.mu.Unlock()
	if unlisted { // only its host may close a session
		m.cfg.Replicated.Submit(context.Background(), openTxn(s.id, m.timeouts.Load().max, asOf))
	}
	m.cfg.Replicated.Submit(context.Background(), closeTxn(s.id)).Then(
		func(_ tiers.Receipt, err error) {
			if !errors.Is(err, tiers.ErrUnavailable) && !errors.Is(err, tiers.ErrUnknownOutcome) {
				m.forget(s)
				return
			}
			m.mu.Lock()
			s.telling = false
			m.mu.Unlock()
		},
	)
}

// expireTxn ends a session that its client has not closed.
func expireTxn(id tiers.SessionID) tiers.Txn {
	return tiers.Txn{Session: id, Ops: []tiers.Op{{Kind: tiers.OpCloseSession, Expired: true}}}
}

// endIn submits a closeSession txn to the trees besides the replicated one.
func (m *Manager) endIn(txn tiers.Txn, in trees) {
	for t := range m.others(in) {
		t.Tier.Submit(context.Background(), txn).Then(
			func(_ tiers.Receipt, err error) {
				if err != nil && !errors.Is(err, tiers.ErrSessionExpired) {
					m.log.Warn("could not end a session in a tier",
						"tier", t.Name, "session", txn.Session, "err", err)
				}
			})
	}
}
