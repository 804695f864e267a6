package sessions

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Tier is the router as sessions use it: it opens a session in a tier ahead of its first ephemeral
// create there.
type Tier struct {
	tiers.Tier
	m *Manager
}

// Tier wraps the router.
func (m *Manager) Tier() *Tier { return &Tier{Tier: m.cfg.Router, m: m} }

// Submit is the router's, with a session opened first where txn needs it. The open is not waited
// for: it is ahead of txn in the session's order, and if it fails, the create says so. A session
// that is not kept here does nothing.
func (t *Tier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Session == 0 {
		return t.Tier.Submit(ctx, txn)
	}
	s, err := t.m.kept(txn.Session)
	if err != nil {
		return t.m.refused(&txn, err)
	}
	t.m.listNow(s)
	var creates int32 // of ephemeral znodes in the replicated tree
	for i := range txn.Ops {
		if op := &txn.Ops[i]; op.Kind == tiers.OpCreate && op.Mode.IsEphemeral() {
			if err := t.m.openIn(ctx, s, op.Path, &creates); err != nil {
				t.finishCreates(s, creates, nil)
				return t.m.refused(&txn, err)
			}
		}
	}
	p := t.Tier.Submit(ctx, txn)
	s.latest.Store(p)
	if n := creates; n > 0 {
		p.Then(func(_ tiers.Receipt, err error) { t.finishCreates(s, n, err) })
	}
	return p
}

// kept is a session that may act here, or why it may not.
func (m *Manager) kept(id tiers.SessionID) (*session, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sessions[id]
	_, moved := m.moved[id]
	switch {
	case m.closed:
		return nil, tiers.ErrClosed
	case s == nil && moved:
		return nil, tiers.ErrSessionMoved
	case s == nil || s.ending:
		return nil, tiers.ErrSessionExpired
	}
	return s, nil
}

// refused answers a txn of which nothing is done.
func (m *Manager) refused(txn *tiers.Txn, err error) *tiers.Pending {
	e := &tiers.OpError{Op: "txn", Err: err}
	r := tiers.Receipt{Zxid: m.cfg.Replicated.Zxid(), Results: make([]tiers.Result, len(txn.Ops))}
	for i := range r.Results {
		r.Results[i].Err = tiers.ErrNotTried
	}
	if len(txn.Ops) > 0 {
		e.Op, e.Path = txn.Ops[0].Kind.String(), txn.Ops[0].Path
		r.Results[0].Err = e
	}
	return tiers.Completed(r, e)
}

// Touch goes through the table, which knows whose business the session's end is.
func (t *Tier) Touch(id tiers.SessionID) { t.m.Touch(id) }

// openIn submits the session's opening to the tree of path, once. Callers for the same session wait
// until it is submitted. It increments creates if the caller must call finishCreates.
func (m *Manager) openIn(ctx context.Context, s *session, path string, creates *int32) error {
	_, at := m.cfg.Router.Route(path)
	bit := m.bitOf(at)
	if bit == 0 || !at.Contract(path).Ephemeral {
		return nil // the tier itself refuses
	}
	s.order.Lock()
	defer s.order.Unlock()
	if now, err := m.kept(s.id); err != nil {
		return err
	} else if now != s {
		return tiers.ErrSessionMoved // it went away and came back, to another holder
	}
	m.mu.Lock()
	listed, before := bit == replicated, s.loggedAt
	if listed {
		s.verifyOwnership(m.cfg.Replicated) // before owns hides that znodes are inherited
		s.owns = true
		s.creating++
		*creates++
	}
	if s.opened.has(bit) && !s.unsure.has(bit) && (!listed || !before.IsZero()) {
		m.mu.Unlock()
		m.list(s) // it may have come here without owning anything
		return nil
	}
	s.opened |= bit
	s.unsure &^= bit
	timeout, asOf := s.timeout, s.here(m.cfg.Replicated)
	if listed {
		s.loggedAt = time.Now()
	} else {
		timeout = m.trees[bit.index()].timeout(timeout)
	}
	m.mu.Unlock()
	op := tiers.Op{Kind: tiers.OpOpenSession, Path: path, Timeout: timeout, AsOf: asOf}
	p := m.cfg.Router.Submit(context.WithoutCancel(ctx),
		tiers.Txn{Session: s.id, Ops: []tiers.Op{op}})
	p.Then(func(_ tiers.Receipt, err error) {
		if err == nil || errors.Is(err, tiers.ErrUnknownOutcome) {
			return
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if !listed {
			s.opened &^= bit
			return
		}
		s.loggedAt = before
		if s.unlisted = s.opened != replicated || s.inherited; !s.unlisted && before.IsZero() {
			s.opened = 0
		}
	})
	if listed {
		m.cfg.Replicated.Touch(s.id)
	} else {
		m.list(s)
	}
	// What is refused at once is not worth a create that could only fail in its turn, for a reason
	// that misleads.
	_, err, _ := p.Result()
	return err
}
