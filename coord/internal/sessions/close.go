package sessions

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// closeTimeout limits each of the waits of a close that deletes no znodes in the replicated tree:
// for its log entry, and for the responses of other members.
const closeTimeout = time.Second

// Close ends the session in every tree in which it was opened. It succeeds immediately if the
// session has already ended or is closing.
//
// A session that is registered or was ever resumed is closed by a log entry, which no member
// forgets. Any other session needs no log entry: Close reports it to the other members, and waits
// for a majority; see closed.go.
//
// Without a quorum, Close reports the session to the reachable members, and completes as
// unconfirmed. The log entry is submitted when the quorum returns. If this member stops before
// then, the session expires after its timeout. However, until this member enters read-only mode, a
// session that owns ephemeral znodes in the replicated tree is closed only by the log entry.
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
	case s != nil && s.closePending:
		m.mu.Unlock()
		return tiers.Completed(lease.UnconfirmedClose(), nil)
	case s == nil || s.closing:
		m.mu.Unlock()
		return tiers.Completed(tiers.Receipt{Zxid: m.cfg.Replicated.Zxid()}, nil)
	}
	if err != nil {
		m.mu.Unlock()
		return tiers.Completed(tiers.Receipt{Zxid: m.cfg.Replicated.Zxid()},
			&tiers.OpError{Op: "closeSession", Err: err})
	}
	s.disconnect, s.closing = nil, true
	m.mu.Unlock()
	return m.closeSession(ctx, s)
}

// closeSession implements Close for a session that the caller has marked as closing.
func (m *Manager) closeSession(ctx context.Context, s *session) *tiers.Pending {
	// Lock s.order so that closing the session cannot overtake a transaction that is opening it in
	// a tier.
	s.order.Lock()
	defer s.order.Unlock()
	readOnly := m.cfg.Replicated.ReadOnly()
	m.mu.Lock()
	opened, owns := s.opened, s.ownership.Owns()
	if s.resumed && !opened.has(replicated) {
		s.requireRegistration()
	}
	logged := s.opened.has(replicated)
	s.closePending = logged && (readOnly || !owns)
	m.ended.record(s.id, !m.openedHere(s.id))
	m.mu.Unlock()
	m.endIn(closeTxn(s.id), opened)
	p := new(tiers.Pending)
	switch {
	case !logged:
		m.announceClose(s.id, owns, p)
		m.forget(s)
	case readOnly:
		m.announceClose(s.id, owns, p)
	case owns:
		m.submitClose(ctx, s).Then(func(r tiers.Receipt, err error) {
			p.Complete(r, closeError(err))
		})
	default:
		slow := time.AfterFunc(closeTimeout, func() { m.announceClose(s.id, owns, p) })
		m.submitClose(context.Background(), s).Then(func(r tiers.Receipt, err error) {
			// The log does not record the close if it rejected the session's registration, for
			// example for lack of disk space.
			state, _ := m.cfg.Replicated.SessionState(s.id)
			switch stopped := slow.Stop(); {
			case !retry.Transient(err) && (err != nil || state == Ended):
				p.Complete(r, closeError(err))
			case stopped:
				slow.Reset(0) // sending can block, and this may be the Raft apply goroutine
			}
		})
	}
	return p
}

// closeError returns the result of a close whose log entry returned err.
func closeError(err error) error {
	if errors.Is(err, tiers.ErrSessionExpired) {
		return nil // the session and its ephemeral znodes are already deleted
	}
	return err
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
		m.submitClose(context.Background(), s)
	}
	m.registerPending()
}

// submitClose submits the log entry that closes the session. The session leaves the table when that
// completes, unless the close is to be retried.
func (m *Manager) submitClose(ctx context.Context, s *session) *tiers.Pending {
	open, txn := tiers.Txn{}, closeTxn(s.id)
	m.mu.Lock()
	s.submitting = true
	if s.needsRegistration { // register the session here first, because only its host may close it
		open = s.registration(m.cfg.Replicated)
		open.Pipeline = new(tiers.Pipeline)
		txn.Pipeline = open.Pipeline
	}
	m.mu.Unlock()
	if open.Ops != nil {
		m.cfg.Replicated.Submit(context.Background(), open)
	}
	p := m.cfg.Replicated.Submit(ctx, txn)
	p.Then(func(_ tiers.Receipt, err error) {
		m.mu.Lock()
		s.submitting = false
		again := s.closePending && retry.Transient(err)
		m.mu.Unlock()
		if !again {
			m.forget(s)
		}
	})
	return p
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
