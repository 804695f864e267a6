package server

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// holderBug wraps the session table that /v1/locks/holder uses.
type holderBug func(tiers.SafeSessions) tiers.SafeSessions

// inject gives the lock endpoint of s a flawed session table.
func (bug holderBug) inject(s *Server) {
	if s.agent != nil {
		a := s.agent.current()
		s.api.holder.Start(s.running, a.agentOwner, bug(a.conn.Sessions()))
		return
	}
	node := s.member.node.Load()
	s.api.holder.Start(s.running, node, bug(node.Sessions().(tiers.SafeSessions)))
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
		"a renewal does not wait for a quorum": func(s tiers.SafeSessions) tiers.SafeSessions {
			return unconfirmedRenewals{s}
		},
		"a renewal shortens the lease": func(s tiers.SafeSessions) tiers.SafeSessions {
			return shortenedLeases{unconfirmedRenewals{s}}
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
