package coord

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers"
)

// leaveCluster removes a member although it is alive. Only that member requests it.
const leaveCluster = MemberChange(membership.LeaveCluster)

// Leave takes this member out of its cluster for good, and marks its directory, so that Open
// refuses it from now on. If it leads, it hands over first. Then close it: until then it still
// serves what needs no majority. The sessions of this program end with Close, and their
// registrations with them; those of clients live on, and move to other members. force does not ask
// whether a majority of the others answers: for others that only answer slowly. If they are gone,
// the strong tier stands still until they are back. Errors, with nothing changed:
// tiers.ErrNewConfigNoQuorum: without its vote no majority answers; tiers.ErrBadArguments: it is
// the last voter, or has Role Auto; tiers.ErrReconfigInProgress; tiers.ErrUnavailable without a
// leader.
// tiers.ErrUnknownOutcome: the leader was lost meanwhile: ask again, which does no harm. Another
// one: it has left, and the directory could not be marked.
func (n *Node) Leave(ctx context.Context, force bool) error {
	m, err := n.asMember("leave the cluster")
	if err != nil {
		return err
	}
	if _, auto := n.part.(*autoNode); auto { // the autopilot would give it its vote back
		return fmt.Errorf("coord: leave the cluster: %w: an instance with Role Auto hands over its "+
			"vote when it shuts down, so stop it instead", tiers.ErrBadArguments)
	}
	if err := m.changeMember(ctx, m.cfg.Name, leaveCluster, force); err != nil {
		return err
	}
	m.log.Info("this member has left the cluster for good")
	err = m.dir.Update(func(d *datadir.Meta) bool {
		d.Left = time.Now().UTC().Truncate(time.Second)
		return true
	})
	if err != nil {
		return fmt.Errorf("coord: %s has left the cluster, but its directory does not say so: "+
			"stop it and remove the directory: %w", m.cfg.Name, err)
	}
	return nil
}
