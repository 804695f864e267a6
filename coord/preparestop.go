package coord

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/ctxerr"
)

// PrepareStop blocks until this member can stop without costing the cluster its quorum. The member
// keeps serving meanwhile. Call Close within a minute afterwards, or the planned stop is canceled,
// as it is if ctx is done first.
//
// Members that call PrepareStop together take turns. If they are the last voters by name, as when a
// StatefulSet scales down, they give up their votes until they run again. If all voters are
// stopping, or there is no quorum, PrepareStop returns after a minute. The first of only one or two
// voters may stop although that interrupts the quorum.
//
// It returns nil immediately on a member that is not ready, on an agent, and with Role Auto, whose
// Shutdown hands over the vote.
func (n *Node) PrepareStop(ctx context.Context) error {
	if err := ctxerr.Of(ctx); err != nil {
		return fmt.Errorf("coord: prepare to stop: %w", err)
	}
	m := n.member()
	if m == nil || m.cfg.fleet != nil || m.readyErr() != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.running, cancel)()
	if err := m.stopGuard.Wait(ctx); err != nil {
		return fmt.Errorf("coord: prepare to stop member %s: %w", m.cfg.Name, err)
	}
	return nil
}

func (m *member) suspendVote(ctx context.Context, name string) error {
	return m.changeMember(ctx, name, MemberChange(membership.SuspendVote), false)
}
