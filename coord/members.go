package coord

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/tiers"
)

// Errors about a member's place in its cluster.
var (
	// ErrOtherCluster indicates that a peer belongs to a different cluster. Clusters never merge.
	ErrOtherCluster = membership.ErrOtherCluster
	// ErrNameTaken indicates that another member of the cluster has this member's name.
	ErrNameTaken = membership.ErrNameTaken
	// ErrExpelled indicates that a reconfiguration has removed this member from its cluster.
	ErrExpelled = membership.ErrExpelled
)

// MemberChange is what shall become of a member.
type MemberChange string

const (
	RemoveMember  MemberChange = "remove"  // out of the cluster, for good
	PromoteMember MemberChange = "promote" // a vote, once it has caught up
	DemoteMember  MemberChange = "demote"  // no vote any more; it stays as a replica
)

// MemberProgress is a member with how far it has come.
type MemberProgress struct {
	Member
	Leads bool
	// Applied is the log index that its tree has applied; Known is false if it did not answer.
	Applied uint64
	Known   bool
}

// MemberList asks all members how far they have come; those that don't answer within a few
// heartbeats are listed without.
func (n *Node) MemberList(ctx context.Context) (list []MemberProgress) {
	return of(n, func(m *member) []MemberProgress { return m.progress(ctx) })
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
		list = append(list, MemberProgress{Member: Member(x.Member), Leads: x.Name == leader,
			Applied: index, Known: known})
	}
	return list
}

// ChangeMember changes one member for good; any member may be asked. Unless forced, a live member
// is not removed, and nobody loses a vote without whom no majority answers. The last voter stays in
// any case. Errors: tiers.ErrBadArguments: no such member, or it is alive, or the last voter;
// tiers.ErrNewConfigNoQuorum; tiers.ErrReconfigInProgress; tiers.ErrUnavailable without a leader;
// tiers.ErrUnknownOutcome: the leader was lost meanwhile: look, and ask again.
func (n *Node) ChangeMember(
	ctx context.Context, name string, change MemberChange, force bool,
) error {
	switch change {
	case RemoveMember, PromoteMember, DemoteMember:
		m, err := n.asMember("change a member")
		if err != nil {
			return err
		}
		return m.changeMember(ctx, name, change, force)
	}
	return fmt.Errorf("coord: %s member %s: %w: %q is nothing that can be done with a member",
		change, name, tiers.ErrBadArguments, change)
}

// changeMember has the leader do it.
func (m *member) changeMember(
	ctx context.Context, name string, change MemberChange, force bool,
) error {
	call := &membership.ChangeRequest{
		Name: name, Change: membership.MemberChange(change), Force: force,
	}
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
	return of(n, func(m *member) error { return m.removal.Err() })
}
