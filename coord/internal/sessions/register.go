package sessions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// The replicated tree is the register of sessions. A session that owns something, on whatever
// route, is listed there, in the background: no create waits for it. From then on the log alone
// decides when it ends, for all that it owns and at every member. What a member does not know, or
// nobody answers, ends nothing.
//
// A session that is here and not yet listed as being here is unlisted: it is new there, or came
// without a majority, when the log can't move it. It may do what needs no majority. When the
// majority is back, the log is asked, ahead of the first txn that the session submits. The session
// ends here if it has ended there, or has gone to another member meanwhile.
//
// A member that starts without a majority does not know yet what the log says. Who comes then is
// unlisted, and doubted: if it turns out that the log has never heard of the session, and it owns
// nothing, it stays local.

var _ tiers.ReadOnlySessions = (*Manager)(nil)

// AttachReadOnly implements tiers.ReadOnlySessions.
func (m *Manager) AttachReadOnly(
	ctx context.Context,
	id tiers.SessionID,
	password []byte,
	timeout time.Duration,
	cut func(error),
) (tiers.Lease, error) {
	return m.attachBy(ctx, m.fetchUnlisted, 0, id, password, timeout, cut)
}

// fetchUnlisted attaches a session that only the log could move, without the log.
func (m *Manager) fetchUnlisted(ctx context.Context, c *claim) (tiers.Lease, error) {
	switch state, _ := m.cfg.Replicated.SessionState(c.id); {
	case state == Ended:
		return tiers.Lease{}, tiers.ErrSessionExpired
	case state == Unknown, !m.cfg.Replicated.ReadOnly():
		return tiers.Lease{}, fmt.Errorf(
			"%w: the session can't be attached here without a majority",
			tiers.ErrUnavailable,
		)
	}
	return m.enter(ctx, c, arrival{unlisted: true})
}

// ownsElsewhere tells whether a session has ephemerals outside of the replicated tree.
func (m *Manager) ownsElsewhere(ctx context.Context, id tiers.SessionID) bool {
	for t := range m.others(m.required) {
		q := tiers.Query{Path: "/", Want: tiers.WantEphemerals, Session: id}
		if v, err := t.Tier.Read(ctx, q); err == nil && len(v.Children) > 0 {
			return true
		}
	}
	return false
}

// list has the replicated tree know a session that owns something elsewhere. Nobody waits for it.
// Callers hold s.order.
func (m *Manager) list(s *session) {
	m.mu.Lock()
	s.doubted = time.Time{}
	known := s.opened.has(replicated)
	if !known {
		s.opened |= replicated
		s.unlisted = true
	}
	m.mu.Unlock()
	if !known && !m.cfg.Replicated.ReadOnly() {
		m.submitListing(s)
	}
}

// listAll lists the unlisted sessions; also those whose clients have left again, as their records
// are here.
func (m *Manager) listAll() {
	m.mu.Lock()
	var due []*session
	age, known := m.cfg.Replicated.Freshness()
	for _, s := range m.sessions {
		if s.unlisted && (s.doubted.IsZero() || known && age < time.Since(s.doubted)) {
			due = append(due, s)
		}
	}
	m.mu.Unlock()
	for _, s := range due {
		m.listNow(s)
	}
}

// listNow submits the listing of a session, unless that is done or under way, or there is no
// majority. What the session submits afterwards stays behind it.
func (m *Manager) listNow(s *session) {
	m.mu.Lock()
	unlisted := s.unlisted
	m.mu.Unlock()
	if !unlisted || m.cfg.Replicated.ReadOnly() {
		return
	}
	s.order.Lock()
	defer s.order.Unlock()
	m.submitListing(s)
}

// submitListing is listNow for callers that hold s.order.
func (m *Manager) submitListing(s *session) {
	m.mu.Lock()
	if !s.unlisted || s.telling || s.ending || m.sessions[s.id] != s {
		m.mu.Unlock()
		return
	}
	if !s.doubted.IsZero() {
		age, known := m.cfg.Replicated.Freshness()
		state, _ := m.cfg.Replicated.SessionState(s.id)
		if state == Unknown && known && age < time.Since(s.doubted) {
			s.opened &^= replicated
			s.unlisted, s.doubted = false, time.Time{}
			m.mu.Unlock()
			return
		}
	}
	s.telling = true
	timeout, sent, asOf, attachment := s.timeout, time.Now(), s.here(m.cfg.Replicated), s.generation
	m.mu.Unlock()
	m.cfg.Replicated.Submit(context.Background(), openTxn(s.id, timeout, asOf)).Then(
		func(_ tiers.Receipt, err error) {
			owns := err == nil && m.cfg.Replicated.Owns(s.id)
			m.mu.Lock()
			defer m.mu.Unlock()
			s.telling = false
			switch {
			case m.sessions[s.id] != s:
			case err == nil:
				s.doubted, s.loggedAt = time.Time{}, sent
				s.owns, s.inherited = s.owns || owns, false
				if s.loggedTimeout = timeout; s.generation == attachment {
					s.attached, s.loggedTimeout = time.Time{}, 0
				}
				if s.unlisted = s.generation != attachment; s.unlisted { // it was away meanwhile
					m.later(func() { m.listNow(s) })
				}
			case errors.Is(err, tiers.ErrSessionMoved) && s.asOf > asOf:
				m.later(func() { m.listNow(s) })
			case errors.Is(err, tiers.ErrSessionMoved):
				leave(m, s)
			case errors.Is(err, tiers.ErrSessionExpired):
				m.end(s)
			default:
				m.log.Debug(
					"the replicated tree does not know yet that a session is here; trying again",
					"session", s.id, "err", err)
			}
		},
	)
	m.cfg.Replicated.Touch(s.id)
}
