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
)

// ChangeRequest is the request of peerrpc.MethodMember. The field order is part of the wire format.
type ChangeRequest struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
	Change   MemberChange
	Force    bool // skip the liveness and quorum checks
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

// applyChange validates and applies a request. If again is true, this member has transferred
// leadership and the next leader must apply it.
func (ms *Manager) applyChange(ctx context.Context, call *ChangeRequest) (again bool, err error) {
	var s Seat
	var rest plan // the other members
	var names []string
	for _, x := range ms.roster.Seats() {
		names = append(names, x.Name)
		if x.Name == call.Name {
			s = x
		} else {
			rest.stay = append(rest.stay, x)
		}
	}
	leaves := call.Change == LeaveCluster
	removes := leaves || call.Change == RemoveMember
	switch {
	case s.Name == "" && leaves && slices.ContainsFunc(ms.raft.Registered(),
		func(r strong.Registered) bool {
			return r.Name == call.Name &&
				r.Rank == strong.RankRemoved
		}):
		return false, nil // a retry after a lost reply
	case s.Name == "":
		return false, fmt.Errorf("%w: unknown member %q: the members are %s", tiers.ErrBadArguments,
			call.Name, strings.Join(names, ", "))
	case call.Change == PromoteMember:
		s.wantVote, s.explicit = true, true
		return false, ms.add(ctx, &s)
	case !removes && call.Change != DemoteMember:
		return false, fmt.Errorf("%w: unknown membership change %q",
			tiers.ErrBadArguments, call.Change)
	case s.Votes && len(rest.voters()) == 0:
		return false, fmt.Errorf("%w: %s is the last voter: to dismantle the cluster, stop it and delete its data directory", tiers.ErrBadArguments, s.Name)
	case removes && !leaves && !call.Force && ms.raft.Reachable(ctx, []string{s.Name})[s.Name]:
		return false, fmt.Errorf("%w: member %s is alive: stop it first, run \"strata leave\" on it, or use --force",
			tiers.ErrBadArguments, s.Name)
	case s.Name == ms.self:
		return ms.transferLeadership(ctx, rest.voters(), call.Force)
	}
	s.wantVote, s.explicit = false, !removes
	if call.Force {
		s.Votes = false // skips the quorum check
	} else if !removes && !s.Votes {
		return false, nil
	}
	return false, ms.removeOrDemote(ctx, &s)
}
