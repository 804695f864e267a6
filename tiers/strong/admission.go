package strong

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// admission keeps a member with an empty data directory out of Raft until it is known not to be
// replacing a previous member of the same name. Raft identifies members only by name, so a member
// that lost its disk would count as the voter that it used to be, although it has forgotten its
// votes and the entries that it acknowledged. The member is admitted when it helps to form a new
// cluster (Bootstrap, Admit) or when the leader has verified its identity.
type admission struct {
	open atomic.Bool
	// lastSender holds the name of a member that recently sent a rejected RPC. Its capacity is 1.
	lastSender chan string
}

func newAdmission(open bool) *admission {
	a := &admission{lastSender: make(chan string, 1)}
	a.open.Store(open)
	return a
}

// guard makes the RPC handler h fail while this member has an empty data directory and an
// unverified identity. A voter that lost its disk must not count toward the quorum for a read, a
// session heartbeat or a pre-vote.
func (a *admission) guard(h peernet.Handler) peernet.Handler {
	return func(ctx context.Context, from net.Addr, body []byte) ([]byte, error) {
		if !a.open.Load() {
			return nil, transport.ErrNotAdmitted
		}
		return h(ctx, from, body)
	}
}

// admits reports whether rpc may be delivered to Raft, which is false while this member has no
// state and its identity is unverified. It then records the sender, so that seekAdmission can ask
// that member for verification.
func (a *admission) admits(rpc raft.RPC) bool {
	if a.open.Load() {
		return true
	}
	if c, ok := rpc.Command.(raft.WithRPCHeader); ok {
		select {
		case a.lastSender <- string(c.GetRPCHeader().ID):
		default:
		}
	}
	return false
}
