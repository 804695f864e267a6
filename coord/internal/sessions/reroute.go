package sessions

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// OpenRegistered opens, in the eventual tier, each session that this member hosts and that the
// replicated tree contains. The session then takes over the ephemeral znodes that a route change
// has copied there, so that they are deleted as soon as it ends.
func OpenRegistered(ctx context.Context, m *Manager) {
	m.mu.Lock()
	all := slices.Collect(maps.Values(m.sessions))
	m.mu.Unlock()
	for _, s := range all {
		openRequired(ctx, m, s)
	}
}

func openRequired(ctx context.Context, m *Manager, s *session) {
	s.order.Lock()
	defer s.order.Unlock()
	m.mu.Lock()
	wanted := m.sessions[s.id] == s && !s.closing && s.opened.has(replicated)
	if wanted {
		s.opened |= m.required
	}
	timeout := s.timeout
	m.mu.Unlock()
	if !wanted {
		return
	}
	for t := range m.others(m.required) {
		// Ignore the result. The tier rejects only sessions that have ended, and removes their
		// znodes itself.
		t.Tier.Submit(ctx, openTxn(s.id, timeout, 0))
	}
}

// checkRerouted returns an error if a route change has moved path out of the replicated tree while
// the session was being opened there. The open may have reached either the old or the new tier, so
// it is marked to be repeated in both. loggedAt is the session's value from before the open.
func checkRerouted(m *Manager, s *session, path string, loggedAt time.Time) error {
	if _, at := m.cfg.Router.Route(path); m.bitOf(at) == replicated {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	s.loggedAt, s.needsRegistration = loggedAt, true
	s.needsReopen |= m.required
	s.opened |= m.required
	return fmt.Errorf("%w: the route for this path has changed: retry", tiers.ErrUnavailable)
}
