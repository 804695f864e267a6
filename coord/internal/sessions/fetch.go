package sessions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// catchUpTimeout limits how long an attach initially waits for this member's replica to catch up
// with the leader.
const catchUpTimeout = time.Second

// fetch attaches sessions that are not in this member's table. A session that is registered in the
// replicated tree moves through the Raft log. Any other session is requested from the other
// members.
//
// The batch shares one catch-up and one query per member. Both begin after all its requests have
// arrived, so they prove as much about each session as its own would.
func (m *Manager) fetch(ctx context.Context, batch []*attachRequest) {
	freshCtx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	fresh := m.catchUp(freshCtx) == nil
	cancel()

	applied, now := caughtUpZxid(m.cfg.Replicated), time.Now()
	var registered, unknown []*attachRequest
	for _, c := range batch {
		if err := abandoned(ctx); err != nil {
			m.finish(c, tiers.Lease{}, err)
			continue
		}
		if fresh && now.Sub(c.arrived) < minClientWait {
			c.asOf = max(c.asOf, applied)
		}
		switch state, _ := m.cfg.Replicated.SessionState(c.id); state {
		case Ended:
			m.finish(c, tiers.Lease{}, tiers.ErrSessionExpired)
		case Live:
			registered = append(registered, c)
		case Unknown:
			unknown = append(unknown, c)
		}
	}

	// The two groups move concurrently: one waits for the log, and the other for members.
	var moving sync.WaitGroup
	defer moving.Wait()
	if len(registered) > 0 {
		moving.Go(func() { m.fetchRegistered(ctx, registered, fresh) })
	}
	m.take(ctx, unknown, func(c *attachRequest, answers []Answer) {
		silentHost, err := m.resolveUnregistered(c, answers, fresh)
		var l tiers.Lease
		switch {
		case errors.Is(err, errRegistered):
			moving.Go(func() { m.attachThroughLog(ctx, []*attachRequest{c}) })
			return
		case err == nil:
			l, err = m.install(ctx, c,
				arrival{needsRegistration: !fresh, uncertain: !fresh, silentHost: silentHost})
		case !fresh && !errors.Is(err, tiers.ErrSessionExpired):
			err = fmt.Errorf("%w: %w", tiers.ErrUnavailable, err)
		}
		m.finish(c, l, err)
	})
}

// fetchRegistered attaches sessions that the replicated tree contains. fresh indicates that this
// member has just caught up.
func (m *Manager) fetchRegistered(ctx context.Context, batch []*attachRequest, fresh bool) {
	// Such a session can move only through a log entry. Catch up before submitting one: without a
	// quorum, the entry would stay pending, and would block the session's later requests if it were
	// then resumed without a quorum.
	var err error
	if !fresh {
		err = m.catchUp(ctx)
	}
	if err == nil {
		m.attachThroughLog(ctx, batch)
		return
	}
	err = fmt.Errorf("%w: the session cannot be moved from its current member: %w",
		tiers.ErrUnavailable, err)
	var provisional []*attachRequest // their ephemeral znodes do not need a quorum
	for _, c := range batch {
		if m.cfg.Replicated.ReadOnly() && !m.cfg.Replicated.Owns(c.id) {
			provisional = append(provisional, c)
		} else {
			m.finish(c, tiers.Lease{}, err)
		}
	}
	// Ask the reachable members to give the sessions up first.
	m.take(ctx, provisional, func(c *attachRequest, _ []Answer) { m.attachProvisionally(ctx, c) })
}

// catchUp blocks until this member has applied all committed log entries. Without a quorum, it
// fails once the member enters read-only mode.
func (m *Manager) catchUp(ctx context.Context) error {
	if m.cfg.Replicated.ReadOnly() {
		return fmt.Errorf("%w: this member has no quorum", tiers.ErrUnavailable)
	}
	_, err := m.cfg.Replicated.Read(ctx,
		tiers.Query{Path: "/", Want: tiers.WantNothing, Fresh: true, Local: true})
	return err
}

// arrival describes how a session moved to this member.
type arrival struct {
	// logged is when the log entry that moved the session was submitted. It is zero if the session
	// did not move through the log.
	logged            time.Time
	since             tiers.Zxid // the zxid of that log entry
	needsRegistration bool       // the move still has to be registered; see register.go
	uncertain         bool       // it is unknown whether the replicated tree has the session
	silentHost        string     // the previous host, if it did not respond
}

// install adds a session that moved from another member to the table, and takes over its ephemeral
// znodes in the non-replicated trees.
func (m *Manager) install(ctx context.Context, c *attachRequest, how arrival) (tiers.Lease, error) {
	moved := !how.logged.IsZero()
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return tiers.Lease{}, tiers.ErrClosed
	}
	if m.closedIDs.has(c.id) {
		m.mu.Unlock()
		return tiers.Lease{}, tiers.ErrSessionExpired
	}
	if old := m.sessions[c.id]; old != nil && old.closing {
		// This member started to close the session earlier, but the close was never committed, so
		// the session is still alive in the replicated tree. Replace the stale table entry.
		delete(m.sessions, c.id)
	}
	s := m.setHolder(c.id, c.timeout, c.disconnect)
	s.setConnection(c.connection, true)
	s.silentHost, s.movedAt, s.unconfirmed = how.silentHost, s.lastHeartbeat, true
	s.ownership.Attach(c.arrived, c.seen)
	s.asOf = max(s.asOf, c.asOf)
	// Initialize the entry completely before releasing mu, because the client may attach again on
	// another connection before this call returns.
	switch {
	case moved:
		s.opened |= replicated
		s.loggedAt = how.logged
		s.ownership.Register(c.timeout, m.cfg.Replicated.Owns(c.id), true)
		s.since, s.asOf, s.claimed = how.since, how.since, true
	case how.needsRegistration:
		s.opened |= replicated // only the log may end the session in the replicated tree
		s.needsRegistration = true
		if how.uncertain {
			s.uncertainSince = time.Now()
		}
	}
	s.opened |= m.all
	m.setClient(s, c.client)
	l := s.lease(c.password)
	m.mu.Unlock()
	if moved {
		m.cfg.Replicated.Touch(c.id)
	}
	err := m.adopt(ctx, s, c.timeout)
	if err == nil {
		// The log may have ended or moved the session before it was in the table. Those
		// notifications were missed, so check its state now. An administrator can end even a
		// local session that way.
		switch state, hosted := m.cfg.Replicated.SessionState(c.id); {
		case state == Ended:
			err = tiers.ErrSessionExpired
		case moved && state == Live && !hosted:
			err = fmt.Errorf("%w: the session moved to another member while it was being resumed",
				tiers.ErrUnavailable)
		}
	}
	if err == nil {
		if !moved && m.ownsUnreplicated(ctx, c.id) {
			s.order.Lock()
			m.register(s)
			s.order.Unlock()
		}
		return l, nil
	}
	if moved && errors.Is(err, tiers.ErrSessionExpired) {
		// A tier with Tree.Required set, such as the eventual tier, expired the session's ephemeral
		// znodes while there was no quorum. A session must end in all trees together, so close it
		// in the replicated tree too.
		m.cfg.Replicated.Submit(context.WithoutCancel(ctx), closeTxn(c.id))
	}
	m.mu.Lock()
	if m.sessions[c.id] == s {
		if s.generation == l.Grip {
			s.disconnect = nil // the caller receives the error, so skip the disconnect callback
		}
		if errors.Is(err, tiers.ErrSessionExpired) {
			m.end(s)
		} else {
			// Without a record, the session's home would report that it has ended.
			m.moved[c.id] = forwardingRecord{at: time.Now()}
			m.drop(s, err)
		}
	}
	m.mu.Unlock()
	return tiers.Lease{}, err
}

// adopt opens a session that moved to this member in every non-replicated tier, since it may own
// ephemeral znodes there. It waits only for the tiers with Tree.Required set, and returns their
// first error.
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
				m.log.Warn("a tier failed to take over a session that moved to this member",
					"tier", t.Name, "session", s.id, "err", err)
				m.mu.Lock()
				s.needsReopen |= t.bit
				m.mu.Unlock()
			})
	}
	return nil
}

// errRegistered indicates that another member holds the session and has registered it, or is
// registering it, in the replicated tree. The session can then move only through the log.
var errRegistered = errors.New("the session is being registered in the replicated tree")

// resolveUnregistered evaluates the other members' answers about a session that the replicated tree
// does not contain. It returns nil if the session may continue here: either its host handed it
// over, or no member knows that it ended and its last host is not merely slow to respond. If that
// host is unreachable, its name is returned.
//
// fresh indicates that this member's replica is up to date, and therefore lists every member.
func (m *Manager) resolveUnregistered(
	c *attachRequest, answers []Answer, fresh bool,
) (silentHost string, err error) {
	self := ""
	if m.cfg.Peers != nil {
		self = m.cfg.Peers.Self()
	}
	own, err := m.Give(c.id, self, 0)
	if err != nil {
		return "", err
	}
	own.From = self
	answers = append(answers, own)

	// A member that had the session takes precedence over one that reports it as ended.
	ended := false
	for _, a := range answers {
		switch {
		case a.Held:
			return "", nil
		case a.Logged:
			return "", errRegistered
		}
		ended = ended || a.Ended
	}
	if ended {
		return "", tiers.ErrSessionExpired
	}

	// No member has the session. A password that anyone can compute must not revive it.
	if c.guessable {
		return "", unknownSessionError(fresh)
	}
	if m.cfg.Peers == nil {
		return "", nil
	}

	number, _ := c.id.Home()
	home, known := m.cfg.Peers.NameOf(number)
	if !known && fresh {
		return "", tiers.ErrSessionExpired // the session ID names a member that never existed
	}
	host, answered := lastHost(home, answers)
	if answered {
		return "", nil
	}
	if absent, known := m.cfg.Peers.Absence(host); known && absent == 0 {
		return "", fmt.Errorf("%w: member %s, which may hold the session, is not responding",
			tiers.ErrUnavailable, host)
	}
	return host, nil
}

// lastHost returns the last known host of a session, and whether it has answered. It starts at the
// member that opened the session, and follows each member's record of where it moved next.
func lastHost(home string, answers []Answer) (host string, answered bool) {
	host = home
	for range len(answers) + 1 { // a longer chain is a cycle
		i := slices.IndexFunc(answers, func(a Answer) bool { return a.From == host })
		if i < 0 {
			return host, false
		}
		if answers[i].MovedTo == "" {
			break
		}
		host = answers[i].MovedTo
	}
	return host, true
}
