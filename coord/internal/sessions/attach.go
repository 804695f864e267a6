package sessions

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// freshTimeout bounds how long an attach waits for the latest word of the replicated tree.
	freshTimeout = time.Second
	// askTimeout bounds how long it waits for the other members.
	askTimeout = time.Second
)

// claim is a client's, for a session that its password has proven to be its own.
type claim struct {
	id       tiers.SessionID
	password [16]byte
	timeout  time.Duration
	cut      func(error)
	came     time.Time
	seen     tiers.Zxid // the latest zxid that the client has seen
	// asOf is the state of the replicated tree then, or a later one that it has seen; 0: this
	// member had not caught up.
	asOf tiers.Zxid
}

func (m *Manager) claim(
	id tiers.SessionID, password []byte, timeout time.Duration, cut func(error),
) (claim, error) {
	want, err := m.password(id)
	if err == nil && subtle.ConstantTimeCompare(want[:], password) != 1 {
		err = tiers.ErrBadPassword
	}
	return claim{
		id: id, password: want, timeout: m.clamp(timeout), cut: cut, came: time.Now(),
		asOf: stateOf(m.cfg.Replicated),
	}, err
}

// Proves tells whether a password is that of a session, which may have ended. Errors:
// tiers.ErrBadPassword; tiers.ErrUnavailable before the cluster is formed.
func (m *Manager) Proves(id tiers.SessionID, password []byte) error {
	_, err := m.claim(id, password, 0, nil)
	return err
}

// Attach takes a session over. See the package's documentation for what proves that it lives.
func (m *Manager) Attach(
	ctx context.Context,
	id tiers.SessionID,
	password []byte,
	timeout time.Duration,
	cut func(error),
) (tiers.Lease, error) {
	return m.attachBy(ctx, m.fetch, 0, id, password, timeout, cut)
}

// fetcher attaches a session that is not kept here.
type fetcher func(context.Context, *claim) (tiers.Lease, error)

// attachBy is Attach with a way to fetch the session, for a client that has seen that state.
func (m *Manager) attachBy(
	ctx context.Context, fetch fetcher, seen tiers.Zxid,
	id tiers.SessionID, password []byte, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	c, err := m.claim(id, password, timeout, cut)
	if c.seen = seen; c.asOf != 0 {
		c.asOf = max(c.asOf, seen)
	}
	var l tiers.Lease
	if err == nil {
		l, err = m.attach(ctx, &c, fetch)
	}
	if err != nil {
		return tiers.Lease{}, &tiers.OpError{Op: "session", Err: err}
	}
	return l, nil
}

// attach has fetch attach a session that is not kept here, for one client at a time.
func (m *Manager) attach(
	ctx context.Context, c *claim, fetch fetcher,
) (tiers.Lease, error) {
	var over chan struct{}
	for over == nil {
		l, busy, err := m.attachHere(c)
		switch {
		case err != nil, busy == nil && l.ID != 0:
			return l, err
		case busy == nil:
			over = m.begin(c.id)
		default:
			select {
			case <-busy:
			case <-ctx.Done():
				return tiers.Lease{}, fmt.Errorf("%w: %w", tiers.ErrUnavailable, context.Cause(ctx))
			}
		}
	}
	defer m.finish(c.id, over)
	return fetch(ctx, c)
}

// begin says that the session is being fetched; nil if somebody else is at it.
func (m *Manager) begin(id tiers.SessionID) chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.attaching[id] != nil || m.sessions[id] != nil && !m.sessions[id].ending {
		return nil
	}
	over := make(chan struct{})
	m.attaching[id] = over
	return over
}

func (m *Manager) finish(id tiers.SessionID, over chan struct{}) {
	m.mu.Lock()
	delete(m.attaching, id)
	m.mu.Unlock()
	close(over)
}

// fetch attaches a session that is not kept here.
func (m *Manager) fetch(ctx context.Context, c *claim) (tiers.Lease, error) {
	freshCtx, cancel := context.WithTimeout(ctx, freshTimeout)
	fresh := m.catchUp(freshCtx) == nil
	cancel()
	if fresh && time.Since(c.came) < hasty {
		c.asOf = max(c.asOf, stateOf(m.cfg.Replicated))
	}
	switch state, _ := m.cfg.Replicated.SessionState(c.id); state {
	case Ended:
		return tiers.Lease{}, tiers.ErrSessionExpired
	case Live:
		// Only the log can move it. What is submitted without a majority would hold up the
		// session, should it become an unlisted one here.
		if !fresh {
			err := m.catchUp(ctx)
			if err != nil && m.cfg.Replicated.ReadOnly() && !m.cfg.Replicated.Owns(c.id) {
				return m.takeUnlisted(ctx, c) // what it owns needs no majority
			}
			if err != nil {
				return tiers.Lease{}, fmt.Errorf("%w: the session is another member's: %w",
					tiers.ErrUnavailable, err)
			}
		}
		return m.attachLogged(ctx, c)
	}
	switch err := m.prove(ctx, c, fresh); {
	case errors.Is(err, errLogged):
		return m.attachLogged(ctx, c)
	case err != nil:
		if !fresh && !errors.Is(err, tiers.ErrSessionExpired) {
			return tiers.Lease{}, fmt.Errorf("%w: %w", tiers.ErrUnavailable, err)
		}
		return tiers.Lease{}, err
	}
	return m.enter(ctx, c, arrival{unlisted: !fresh, doubted: !fresh})
}

// attachHere attaches a session that is kept here to a new holder, and cuts the earlier one. If it
// returns neither a lease nor an error, the session is not here; busy is then closed when another
// caller has fetched it, or nil.
func (m *Manager) attachHere(c *claim) (l tiers.Lease, busy <-chan struct{}, err error) {
	id, timeout, refusesLate := c.id, c.timeout, m.cfg.Replicated.RefusesLate()
	m.mu.Lock()
	s := m.sessions[id]
	switch {
	case m.closed:
		m.mu.Unlock()
		return l, nil, tiers.ErrClosed
	case s != nil && s.owed:
		m.mu.Unlock()
		return l, nil, tiers.ErrSessionExpired
	case s == nil || s.ending:
		busy = m.attaching[id]
		m.mu.Unlock()
		return l, busy, nil
	}
	changed := s.timeout != timeout
	if changed && s.opened.has(replicated) {
		s.loggedTimeout = s.leaseTimeout()
	}
	m.admit(id, timeout, c.cut)
	s.attached, s.seen = c.came, max(s.seen, c.seen)
	s.asOf = max(s.asOf, c.asOf)
	// It may have been elsewhere, across a cut: then what others are late to say of it must find
	// that it came back, and others may have taken over what it owns.
	s.unlisted = s.unlisted || s.opened.has(replicated) && (changed || refusesLate)
	l = tiers.Lease{ID: id, Password: c.password, Timeout: timeout, Grip: s.generation}
	opened := s.opened
	m.mu.Unlock()
	m.touch(id, opened)
	if !changed {
		opened &= m.required
	}
	// The trees are told, after an opening that is being submitted. This is not waited for: a tree
	// that can't be told keeps the old timeout.
	s.order.Lock()
	defer s.order.Unlock()
	if !m.cfg.Replicated.ReadOnly() {
		m.submitListing(s)
	}
	for t := range m.others(opened) {
		t.Tier.Submit(context.Background(), openTxn(id, t.timeout(timeout), 0))
	}
	return l, nil, nil
}

// takeUnlisted attaches a session without the log, and has other members on this side let go of it.
func (m *Manager) takeUnlisted(ctx context.Context, c *claim) (tiers.Lease, error) {
	if m.cfg.Peers != nil {
		askCtx, cancel := context.WithTimeout(ctx, askTimeout)
		m.cfg.Peers.Take(askCtx, c.id, c.asOf, c.late(m))
		cancel()
	}
	return m.fetchUnlisted(ctx, c)
}

// catchUp returns when this member's tree has the latest word. Without a majority it waits until
// read-only mode begins.
func (m *Manager) catchUp(ctx context.Context) error {
	if m.cfg.Replicated.ReadOnly() {
		return fmt.Errorf("%w: there is no majority", tiers.ErrUnavailable)
	}
	_, err := m.cfg.Replicated.Read(ctx,
		tiers.Query{Path: "/", Want: tiers.WantNothing, Fresh: true, Local: true})
	return err
}

// arrival is how a session comes here from elsewhere.
type arrival struct {
	// logged is when its move in the replicated tree was sent; zero: it was not moved there.
	logged   time.Time
	since    tiers.Zxid // that move
	unlisted bool       // see register.go
	doubted  bool       // whether that tree has it is not known here
}

// enter enters a session that came from elsewhere, and takes it over in the other trees.
func (m *Manager) enter(ctx context.Context, c *claim, how arrival) (tiers.Lease, error) {
	moved := !how.logged.IsZero()
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return tiers.Lease{}, tiers.ErrClosed
	}
	if old := m.sessions[c.id]; old != nil && old.ending {
		// Its Close did not reach the tree, which has just said that the session lives.
		delete(m.sessions, c.id)
	}
	s := m.admit(c.id, c.timeout, c.cut)
	s.attached, s.seen = c.came, max(s.seen, c.seen)
	s.asOf = max(s.asOf, c.asOf)
	// All is said of it before anybody else can see it: the client may come again, by another
	// connection, before this returns.
	switch {
	case moved:
		s.opened |= replicated
		s.loggedAt, s.owns = how.logged, m.cfg.Replicated.Owns(c.id)
		s.attached, s.inherited = time.Time{}, false
		s.since, s.asOf = how.since, how.since
	case how.unlisted:
		s.opened |= replicated // its end there is the log's business
		s.unlisted = true
		if how.doubted {
			s.doubted = time.Now()
		}
	}
	s.opened |= m.all
	l := tiers.Lease{ID: c.id, Password: c.password, Timeout: c.timeout, Grip: s.generation}
	m.mu.Unlock()
	if moved {
		m.cfg.Replicated.Touch(c.id)
	}
	err := m.adopt(ctx, s, c.timeout)
	if err == nil && moved {
		// What the tree told before the session was entered went unheard.
		switch state, hosted := m.cfg.Replicated.SessionState(c.id); {
		case state == Ended:
			err = tiers.ErrSessionExpired
		case state == Live && !hosted:
			err = fmt.Errorf("%w: the session moved on to another member meanwhile",
				tiers.ErrUnavailable)
		}
	}
	if err == nil {
		if !moved && m.ownsElsewhere(ctx, c.id) {
			s.order.Lock()
			m.list(s)
			s.order.Unlock()
		}
		return l, nil
	}
	if moved && errors.Is(err, tiers.ErrSessionExpired) {
		// What it owned elsewhere has gone, without a majority: so the rest goes, too.
		m.cfg.Replicated.Submit(context.WithoutCancel(ctx), closeTxn(c.id))
	}
	m.mu.Lock()
	if m.sessions[c.id] == s {
		if s.generation == l.Grip {
			s.cut = nil // the error tells
		}
		if errors.Is(err, tiers.ErrSessionExpired) {
			m.end(s)
		} else {
			m.drop(s, err)
		}
	}
	m.mu.Unlock()
	return tiers.Lease{}, err
}

// adopt opens a session that came from elsewhere in all trees but the replicated one, where it may
// own ephemerals. Error: that of a Required one, the only ones that are waited for.
func (m *Manager) adopt(ctx context.Context, s *session, timeout time.Duration) error {
	for t := range m.others(m.all) {
		if t.Required {
			if _, err := tiers.Do(ctx, t.Tier, openTxn(s.id, t.timeout(timeout), 0)); err != nil {
				return err
			}
			continue
		}
		t.Tier.Submit(context.WithoutCancel(ctx), openTxn(s.id, t.timeout(timeout), 0)).Then(
			func(_ tiers.Receipt, err error) {
				if err == nil {
					return
				}
				m.log.Warn("a tier has not taken over a session that came to this member",
					"tier", t.Name, "session", s.id, "err", err)
				m.mu.Lock()
				s.unsure |= t.bit
				m.mu.Unlock()
			})
	}
	return nil
}

// errLogged: another member has the session, and has opened it in the replicated tree or is doing
// so. Only the log can move it.
var errLogged = errors.New("the session is being opened in the replicated tree")

// prove finds out whether a session that the replicated tree does not know lives. A member that
// held it has handed it over.
//
// fresh: the replicated tree is up to date here, and so knows all members.
func (m *Manager) prove(ctx context.Context, c *claim, fresh bool) error {
	id := c.id
	answers := map[string]Answer{}
	self := ""
	if m.cfg.Peers != nil {
		self = m.cfg.Peers.Self()
		askCtx, cancel := context.WithTimeout(ctx, askTimeout)
		answers = m.cfg.Peers.Take(askCtx, id, c.asOf, c.late(m))
		cancel()
	}
	own, err := m.Give(id, self, 0)
	if err != nil {
		return err
	}
	answers[self] = own
	ended := false
	for _, a := range answers {
		switch {
		case a.Held:
			return nil
		case a.Logged:
			return errLogged
		}
		ended = ended || a.Ended
	}
	if ended {
		return tiers.ErrSessionExpired
	}
	// Nobody who answers holds it, or knows of its end. Who held it last?
	if m.cfg.Peers == nil {
		return nil
	}
	number, _ := id.Home()
	holder, known := m.cfg.Peers.NameOf(number)
	for range answers { // a chain of notes is no longer than there are members
		a, answered := answers[holder]
		if !answered || a.MovedTo == "" {
			break
		}
		holder = a.MovedTo
	}
	if !known && fresh {
		return tiers.ErrSessionExpired // no member has opened it
	}
	_, answered := answers[holder]
	if absent, known := m.cfg.Peers.Absence(holder); known && absent == 0 && !answered {
		return fmt.Errorf("%w: member %s, which may hold the session, does not answer",
			tiers.ErrUnavailable, holder)
	}
	return nil
}
