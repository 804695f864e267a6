package coord

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/tiers"
)

// Leave permanently removes this member from its cluster and marks its data directory, so that
// [Open] rejects the directory from then on. A leader first transfers leadership.
//
// The member first waits, for at most a minute, until a member that is not stopping has all its
// znodes on eventual routes.
//
// Call Close afterwards. Until then, the node continues to serve requests that need no quorum.
// Close ends the application's sessions and their service registrations. The sessions of connected
// clients survive and fail over to other members.
//
// If force is true, Leave does not verify that a majority of the remaining voters can write. Use it
// only if they are slow: if they are down or their disks are full, the strong tier is unavailable
// until they recover. A forced Leave also does not wait for the copy of those znodes, which can
// then be lost.
//
// If the member has already been removed, as by an interrupted call, Leave only waits for the copy
// and marks the directory.
//
// After the following errors, the membership is unchanged:
//
//   - [tiers.ErrNewConfigNoQuorum]: the remaining voters would have no quorum that responds or, if
//     this member is healthy, none that can write; see [Node.Voters].
//   - strata.ErrBadArguments: the member is the last voter, or has Role Auto.
//   - [tiers.ErrReconfigInProgress]: another configuration change is in progress.
//   - strata.ErrUnavailable: the cluster has no leader.
//
// [ErrHandoverFailed], which then also matches strata.ErrUnavailable, means that the copy is still
// in flight. The directory stays usable; call Leave again.
//
// strata.ErrUnknownOutcome means that ctx was done or the leader failed during the change; it is
// safe to retry. Leave also returns an error if the member has left but its directory could not be
// marked.
func (n *Node) Leave(ctx context.Context, force bool) error {
	if _, auto := n.backend.(*autoNode); auto { // the autopilot would promote it again
		return fmt.Errorf("coord: leave the cluster: %w: an instance with Role Auto hands over its vote when it shuts down, so stop it instead", tiers.ErrBadArguments)
	}
	m, err := asMember(ctx, n, "leave the cluster")
	if err != nil {
		return err
	}
	m.departures.Add(1)
	if err := m.leave(ctx, force); err != nil {
		m.departures.Add(-1)
		return err
	}
	m.log.Info("this member has permanently left the cluster")
	err = m.dir.Update(func(d *datadir.Meta) bool {
		d.Left = time.Now().UTC().Truncate(time.Second)
		return true
	})
	if err != nil {
		return fmt.Errorf("coord: member %s has left the cluster, but recording that in its data directory failed: stop it and remove the directory: %w", m.cfg.Name, err)
	}
	return nil
}

// leave hands over the member's records, and removes the member from the cluster.
func (m *member) leave(ctx context.Context, force bool) (err error) {
	// The handover comes first, so that the member keeps serving until its successor can. It is
	// skipped if the leader is certain to refuse, or cannot be reached.
	delivered := force
	if !delivered && !m.isSoleVoter() && !m.quorumLost() {
		if delivered, err = m.handOverAtLeave(ctx); err != nil {
			return err
		}
	}

	// A removed member has no leader to ask, so the leader's notice of the removal is the only
	// confirmation that it gets. That notice can also arrive during the call.
	if m.removal.Err() == nil {
		err := m.changeMember(ctx, m.cfg.Name, membership.LeaveCluster, force)
		if err != nil && m.removal.Err() == nil {
			return err
		}
	}

	if !delivered { // the member had been removed before, or has only now reached the others
		_, err = m.handOverAtLeave(ctx)
	}
	return err
}
