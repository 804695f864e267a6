package strong

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// admission keeps a member with an empty directory out of raft until it is sure to be no stand-in
// for another: raft knows members by name alone, so one that has lost its disk would be taken for
// the voter that it was, although it has forgotten its acknowledgements and its votes. It takes
// part as soon as it forms a new cluster (Bootstrap, Admit), or a leader knows it by its identity.
type admission struct {
	open atomic.Bool
	// knocked has the name of the member that sent something last; capacity 1.
	lastSender chan string
}

func newAdmission(open bool) *admission {
	a := &admission{lastSender: make(chan string, 1)}
	a.open.Store(open)
	return a
}

// guard makes h fail until the member is admitted, so that the responses of a wiped voter do not
// count toward the quorum of a ReadIndex round, a session heartbeat or a pre-vote.
func (a *admission) guard(h peernet.Handler) peernet.Handler {
	return func(ctx context.Context, from net.Addr, body []byte) ([]byte, error) {
		if !a.open.Load() {
			return nil, transport.ErrNotAdmitted
		}
		return h(ctx, from, body)
	}
}

// admits reports whether raft may get a message.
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
