package coord

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/tiers"
)

// Errors about cluster membership.
var (
	// ErrOtherCluster indicates that a peer belongs to a different cluster. Clusters never merge.
	ErrOtherCluster = membership.ErrOtherCluster
	// ErrNameTaken indicates that another member of the cluster has this member's name.
	ErrNameTaken = membership.ErrNameTaken
	// ErrExpelled indicates that a reconfiguration has removed this member from its cluster.
	ErrExpelled = membership.ErrExpelled
)

// MemberChange is a string that names a membership operation for [Node.ChangeMember].
type MemberChange = membership.MemberChange

const (
	RemoveMember  = membership.RemoveMember  // removes the member permanently
	PromoteMember = membership.PromoteMember // makes the member a voter once it has caught up
	DemoteMember  = membership.DemoteMember  // makes the member a non-voting replica
)

// MemberProgress describes a member and its replication progress.
type MemberProgress struct {
	Member
	Leads bool
	// Applied is the index of the last log entry that the member has applied. Known is false if the
	// member did not respond.
	Applied uint64
	Known   bool
}

// MemberList queries all members for their replication progress. A member that does not respond
// within a few heartbeats is listed with Known set to false. The list is empty on an agent, and on
// an instance with Role Auto that neither votes nor reaches a voter.
func (n *Node) MemberList(ctx context.Context) (list []MemberProgress) {
	if n.forwards() {
		if r, err := n.forward(ctx, forwardRequest{Op: forwardMemberList}, nil); err == nil {
			return r.Members
		}
	}
	return fromMember(n, func(m *member) []MemberProgress { return m.progress(ctx) })
}

func (m *member) progress(ctx context.Context) (list []MemberProgress) {
	var names []string
	all := m.roster.Listed()
	for _, x := range all {
		names = append(names, x.Name)
	}
	applied := m.strong.Progress(ctx, names)
	leader, _ := m.strong.Leader()
	for _, x := range all {
		index, known := applied[x.Name]
		list = append(list, MemberProgress{Member: x.Member, Leads: x.Name == leader,
			Applied: index, Known: known})
	}
	return list
}

// ChangeMember removes, promotes or demotes a member. It may be called on any member, and the
// change persists across restarts. Unless force is true, it refuses to remove a running member, or
// to remove or demote a voter that is needed for a quorum. The last voter can never be removed or
// demoted.
//
// It returns these errors:
//
//   - strata.ErrBadArguments: the member is unknown, still running, or the last voter.
//   - [tiers.ErrNewConfigNoQuorum]: the remaining voters would have no quorum that responds or, if
//     the member is healthy, none that can write; see [Node.Voters].
//   - [tiers.ErrReconfigInProgress]: another configuration change is in progress.
//   - strata.ErrUnavailable: the cluster has no leader.
//   - strata.ErrUnknownOutcome: the leader failed during the change. Check the member list, and
//     retry if necessary.
func (n *Node) ChangeMember(
	ctx context.Context, name string, change MemberChange, force bool,
) error {
	switch change {
	case RemoveMember, PromoteMember, DemoteMember:
		if n.forwards() {
			_, err := n.forward(ctx, forwardRequest{
				Op: forwardChangeMember, Member: name, Change: change, Force: force,
			}, nil)
			return err
		}
		m, err := asMember(ctx, n, "change a member")
		if err != nil {
			return err
		}
		return m.changeMember(ctx, name, change, force)
	}
	return fmt.Errorf("coord: %s member %s: %w: unknown membership change %q",
		change, name, tiers.ErrBadArguments, change)
}

// changeMember sends a membership change to the leader and waits for the result.
func (m *member) changeMember(
	ctx context.Context, name string, change MemberChange, force bool,
) error {
	call := &membership.ChangeRequest{Name: name, Change: change, Force: force}
	_, err := m.leader.Do(ctx, &peerrpc.LeaderCall{
		Method: peerrpc.MethodMember, Request: call,
		Local: func(ctx context.Context) *peerrpc.Reply {
			return m.membership.ChangeMember(ctx, call)
		},
	})
	if err != nil {
		return fmt.Errorf("coord: %s member %s: %w", change, name, err)
	}
	return nil
}

// Expelled returns ErrExpelled while this member is removed from its cluster and serves no clients.
// It returns nil again if the member is added back.
func (n *Node) Expelled() error {
	return fromMember(n, func(m *member) error { return m.removal.Err() })
}
