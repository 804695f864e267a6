package server

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// holderParts are the parts of a node that /v1/locks/holder uses.
type holderParts struct {
	sessions tiers.SafeSessions
	renewer  sideband.LeaseRenewer
}

// holderBug replaces some of the parts with flawed ones.
type holderBug func(*holderParts)

// editHolderParts restarts the lock endpoint of s with the parts that edit leaves.
func editHolderParts(s *Server, edit func(*holderParts)) {
	var node tiers.Provider
	var p holderParts
	if s.agent != nil {
		a := s.agent.current()
		node, p = a.agentOwner, holderParts{a.conn.Sessions(), a.conn.Client}
	} else {
		n := s.member.node.Load()
		node, p = n, holderParts{n.Sessions().(tiers.SafeSessions), n.Sessions().(sideband.LeaseRenewer)}
	}
	edit(&p)
	s.api.holder.Start(s.running, node, p.sessions, p.renewer)
}

// renewerFunc implements sideband.LeaseRenewer.
type renewerFunc func(context.Context, sideband.LeaseRenewal) (time.Duration, error)

func (f renewerFunc) RenewLease(ctx context.Context, r sideband.LeaseRenewal) (time.Duration, error) {
	return f(ctx, r)
}

// attachToRenew makes a server attach each session that it renews, as an agent does at a member of
// release 0.12.0.
func attachToRenew(p *holderParts) {
	p.renewer = renewerFunc(func(context.Context, sideband.LeaseRenewal) (time.Duration, error) {
		return 0, errors.ErrUnsupported
	})
}

// touchToRenew queues an ordinary heartbeat, which is dropped unless the session's host receives
// it.
func touchToRenew(p *holderParts) {
	p.renewer = renewerFunc(func(_ context.Context, r sideband.LeaseRenewal) (time.Duration, error) {
		p.sessions.Touch(r.ID)
		return r.Timeout, nil
	})
}

// ignoreRefusals sends the heartbeat, but reports success even if no quorum has confirmed it.
func ignoreRefusals(p *holderParts) {
	correct := p.renewer
	p.renewer = renewerFunc(func(ctx context.Context, r sideband.LeaseRenewal) (time.Duration, error) {
		length, err := correct.RenewLease(ctx, r)
		if errors.Is(err, tiers.ErrUnavailable) && !errors.Is(err, sessioninfo.ErrEnded) {
			return r.Timeout, nil
		}
		return length, err
	})
}

// unconfirmedRenewals makes a renewal succeed before a quorum has confirmed its lease.
type unconfirmedRenewals struct{ tiers.SafeSessions }

func (unconfirmedRenewals) SafeUntil(tiers.SessionID) time.Time { return time.Now().Add(time.Hour) }

// shortenedLeases attaches sessions with the shortest timeout, but reports the requested one.
type shortenedLeases struct{ unconfirmedRenewals }

func (s shortenedLeases) Attach(
	ctx context.Context, id tiers.SessionID, password []byte, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	l, err := s.SafeSessions.Attach(ctx, id, password, time.Millisecond, cut)
	l.Timeout = timeout
	return l, err
}

// TestInjectedBugsBreakHTTPLocks validates the checks of HTTP holders: each injected bug gives a
// lock two holders within a number of seeds, and the same seed passes without the bug.
func TestInjectedBugsBreakHTTPLocks(t *testing.T) {
	longtest.Search(t)
	const maxSeed = 40
	for name, bug := range map[string]holderBug{
		"only the host forwards a heartbeat": touchToRenew,
		"a renewal ignores a refusal":        ignoreRefusals,
		"an attached renewal does not wait for a quorum": func(p *holderParts) {
			attachToRenew(p)
			p.sessions = unconfirmedRenewals{p.sessions}
		},
		"an attached renewal shortens the lease": func(p *holderParts) {
			attachToRenew(p)
			p.sessions = shortenedLeases{unconfirmedRenewals{p.sessions}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := uint64(1); seed <= maxSeed; seed++ {
				violation := holderViolation(t, seed, bug)
				if violation == nil {
					continue
				}
				t.Logf("found by seed %d: %.300v", seed, violation)
				if err := holderViolation(t, seed, nil); err != nil {
					t.Errorf("seed %d, without the bug: %v", seed, err)
				}
				return
			}
			t.Errorf("no seed up to %d has given a lock two holders", maxSeed)
		})
	}
}

// holderViolation runs a seed with the given bug, which may be nil.
func holderViolation(t *testing.T, seed uint64, bug holderBug) (violation error) {
	faketime.Test(t, func(t *testing.T) {
		x := newHolderRun(t, seed, new(longtest.Coverage))
		x.bug = bug
		violation = x.run()
	})
	return violation
}
