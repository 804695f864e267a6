package sessions

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// OpenRegistered opens, in the eventual tier, each session that this member hosts and that the
// replicated tree contains. The session then takes over the ephemeral znodes that a route change
// has copied there, so that they are deleted as soon as it ends.
func (m *Manager) OpenRegistered(ctx context.Context) {
	m.mu.Lock()
	all := slices.Collect(maps.Values(m.sessions))
	m.mu.Unlock()
	for _, s := range all {
		openRequired(ctx, m, s)
	}
}

// RegisterOwners submits the pending registrations of the sessions that this member hosts, so that
// a route change can copy their ephemeral znodes to the replicated tree.
func (m *Manager) RegisterOwners() { m.submitPending() }

// StartLeases starts the lease of each hosted session whose ephemeral znodes a route change has
// copied to the replicated tree, as if the session had created them there. If a session awaits its
// registration, the result of that starts the lease instead.
func (m *Manager) StartLeases() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, s := range m.sessions {
		if s.opened.has(replicated) && !s.needsRegistration && m.cfg.Replicated.Owns(id) {
			s.verifyOwnership(m.cfg.Replicated)
			s.ownership.BeginCreate()
			s.ownership.FinishCreates(1, true)
		}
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
		// Ignore the result of opening the session. The tier rejects only sessions that have ended,
		// and deletes their ephemeral znodes itself.
		t.Tier.Submit(ctx, openTxn(s.id, timeout, 0))
	}
}

// ephemeralTrees returns the trees to which the current routes send the ephemeral creates of txn.
func (t *Tier) ephemeralTrees(txn *tiers.Txn) (in trees) {
	for i := range txn.Ops {
		if op := &txn.Ops[i]; createsEphemeral(op) {
			_, at := t.m.cfg.Router.Route(op.Path)
			in |= t.m.bitOf(at)
		}
	}
	return in
}

var errRerouted = fmt.Errorf("%w: the route for this path has changed: retry", tiers.ErrUnavailable)

// retryableIfExpired wraps the Pending of a transaction that raced a route change, and replaces
// ErrSessionExpired with errRerouted. A tree also returns ErrSessionExpired for a live session that
// was never opened in it. If the session has really expired, the retry reports that.
func retryableIfExpired(in *tiers.Pending) *tiers.Pending {
	replace := func(err error) error {
		if !errors.Is(err, tiers.ErrSessionExpired) {
			return err
		}
		if e, ok := errors.AsType[*tiers.OpError](err); ok {
			return &tiers.OpError{Op: e.Op, Path: e.Path, Err: errRerouted}
		}
		return errRerouted
	}
	out := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		r.Results = slices.Clone(r.Results)
		for i := range r.Results {
			r.Results[i].Err = replace(r.Results[i].Err)
		}
		out.Complete(r, replace(err))
	})
	return out
}
