package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// MemberChange is an operation on one member. The values are part of the wire format.
type MemberChange string

// The operations on a member.
const (
	RemoveMember  MemberChange = "remove"
	PromoteMember MemberChange = "promote"
	DemoteMember  MemberChange = "demote"
	// LeaveCluster removes a member although it is alive. Only that member requests it.
	LeaveCluster MemberChange = "leave"
	// SuspendVote demotes a stopping member until it returns; see StopGuard.
	SuspendVote MemberChange = "suspend"
)

// ChangeRequest is the request of peerrpc.MethodMember. The field order is part of the wire format.
type ChangeRequest struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Change   MemberChange
	Force    bool // skip the liveness, health and quorum checks
}

// ChangeMember executes a ChangeRequest on the leader.
func (ms *Manager) ChangeMember(ctx context.Context, call *ChangeRequest) *peerrpc.Reply {
	if !ms.raft.Leads() {
		return &peerrpc.Reply{Again: true}
	}
	release, err := ms.lock.Acquire(ctx)
	if err != nil {
		return peerrpc.Reject(err)
	}
	defer release()
	again, err := ms.applyChange(ctx, call)
	if err != nil {
		return peerrpc.Reject(err)
	}
	return &peerrpc.Reply{Again: again}
}

// check validates the request, and returns the seat of its member and the other voters.
func (c *ChangeRequest) check(seats []Seat, probe prober) (s Seat, voters []string, err error) {
	var names []string
	for _, x := range seats {
		names = append(names, x.Name)
		if x.Name == c.Name {
			s = x
		} else if x.Votes {
			voters = append(voters, x.Name)
		}
	}
	switch {
	case s.Name == "":
		err = fmt.Errorf("%w: unknown member %q: the members are %s", tiers.ErrBadArguments,
			c.Name, strings.Join(names, ", "))
	case c.Change == PromoteMember:
	case c.Change != RemoveMember && c.Change != LeaveCluster && c.Change != DemoteMember &&
		c.Change != SuspendVote:
		err = fmt.Errorf("%w: unknown membership change %q", tiers.ErrBadArguments, c.Change)
	case s.Votes && len(voters) == 0:
		err = fmt.Errorf("%w: %s is the last voter: to dismantle the cluster, stop it and delete its data directory", tiers.ErrBadArguments, s.Name)
	case c.Change == RemoveMember && !c.Force && probe([]string{s.Name})[s.Name]:
		err = fmt.Errorf("%w: member %s is alive: stop it first, run \"strata leave\" on it, or use --force",
			tiers.ErrBadArguments, s.Name)
	}
	return s, voters, err
}

// applyChange validates and applies a request. If again is true, this member has transferred
// leadership and the next leader must apply it.
func (ms *Manager) applyChange(ctx context.Context, call *ChangeRequest) (again bool, err error) {
	s, voters, err := call.check(ms.roster.Seats(), ms.prober(ctx))
	// StopGuard has checked the health of the other voters before it requests SuspendVote.
	departs := s.Votes && call.Change != PromoteMember && call.Change != SuspendVote
	if err == nil && departs && !call.Force {
		err = ms.checkWritable(ctx, []string{s.Name}, voters, nil)
	}
	removed := func(r strong.Registered) bool {
		return r.Name == call.Name && r.Rank == strong.RankRemoved
	}
	switch {
	case s.Name == "" && call.Change == LeaveCluster &&
		slices.ContainsFunc(ms.raft.Registered(), removed):
		return false, nil // a retry after a lost reply
	case err != nil:
		return false, err
	case call.Change == PromoteMember:
		s.wantVote, s.explicit = true, true
		return false, ms.add(ctx, &s)
	case s.Name == ms.self:
		return ms.transferLeadership(ctx, voters, call.Force)
	case call.Change == SuspendVote:
		return false, ms.suspendVote(ctx, &s, "demoted a stopping member to non-voter until it returns")
	}
	s.wantVote, s.explicit = false, call.Change == DemoteMember
	if call.Force {
		s.Votes = false // skips the quorum check
	} else if s.explicit && !s.Votes && !slices.Contains(ms.roster.Demoted(), s.Name) {
		return false, nil // it has no vote, and the leader will not promote it
	}
	return false, ms.removeOrDemote(ctx, &s)
}
