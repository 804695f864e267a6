package strong

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/sys/deletion"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// admission keeps a member with an empty data directory out of Raft until it is known not to be
// replacing a previous member of the same name. Raft identifies members only by name, so a member
// that lost its disk would count as the voter that it used to be, although it has forgotten its
// votes and the entries that it acknowledged. The member is admitted when it helps to form a new
// cluster (Bootstrap, Admit) or when the leader has verified its identity.
//
// A running member whose files are missing is kept out in the same way until they are back, because
// a restart could lose whatever it promised. To its peers, it looks like a member that is down.
// elections.watchDisk makes it stop leading or following, so that its clients fail over.
type admission struct {
	files *deletion.Watch
	open  atomic.Bool
	// lastSender holds the name of a member that recently sent a rejected RPC. Its capacity is 1.
	lastSender chan string
}

func newAdmission(open bool, files *deletion.Watch) *admission {
	a := &admission{files: files, lastSender: make(chan string, 1)}
	a.open.Store(open)
	return a
}

// err returns the reason why this member must not take part in Raft, or nil.
func (a *admission) err() error {
	if !a.open.Load() {
		return transport.ErrNotAdmitted
	}
	return a.files.Err()
}

// guard makes the RPC handler h fail while this member must not take part in Raft. A voter that
// lost its disk must not count toward the quorum for a read, a session heartbeat or a pre-vote.
func (a *admission) guard(h peernet.Handler) peernet.Handler {
	return func(ctx context.Context, from net.Addr, body []byte) ([]byte, error) {
		if err := a.err(); err != nil {
			return nil, err
		}
		return h(ctx, from, body)
	}
}

// admit returns an error unless rpc may be delivered to Raft. While this member's identity is
// unverified, it records the sender, so that seekAdmission can ask that member for verification.
func (a *admission) admit(rpc raft.RPC) error {
	if a.open.Load() {
		err := a.files.Err()
		if err != nil && isStepDown(rpc) {
			return nil
		}
		return err
	}
	if c, ok := rpc.Command.(raft.WithRPCHeader); ok {
		select {
		case a.lastSender <- string(c.GetRPCHeader().ID):
		default:
		}
	}
	return transport.ErrNotAdmitted
}

// isStepDown reports whether rpc is the heartbeat without a sender of elections.becomeFollower.
func isStepDown(rpc raft.RPC) bool {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	return ok && len(req.ID) == 0 && len(req.Addr) == 0 && len(req.Entries) == 0
}
