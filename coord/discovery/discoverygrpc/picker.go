package discoverygrpc

import (
	"context"

	"google.golang.org/grpc/balancer"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/internal/outlier"
)

// picker chooses the connection for each gRPC call, using the load balancing of discovery.Set. It
// avoids instances that have stopped responding.
type picker struct {
	source   *resolution
	set      *discovery.Set
	conns    map[string]balancer.SubConn // by instance ID
	outliers *outlier.Tracker
}

func newPicker(
	res *resolution, conns map[string]balancer.SubConn, outliers *outlier.Tracker,
) *picker {
	connected := make([]discovery.Instance, 0, len(conns))
	for n := range res.instances {
		if conns[res.instances[n].ID] != nil {
			connected = append(connected, res.instances[n])
		}
	}
	return &picker{source: res, set: discovery.NewSet(connected, res.options...), conns: conns,
		outliers: outliers}
}

// Pick implements balancer.Picker.
func (p *picker) Pick(call balancer.PickInfo) (balancer.PickResult, error) {
	_, hasDeadline := call.Ctx.Deadline() // without one, the call may be a stream that never ends
	i, attempt := outlier.Pick(p.outliers, p.set, endpointOf,
		func(*discovery.Instance) bool { return true }, !hasDeadline)
	if i == nil {
		return balancer.PickResult{}, discovery.ErrNoInstance
	}
	return balancer.PickResult{
		SubConn: p.conns[i.ID],
		Done:    func(done balancer.DoneInfo) { recordOutcome(call.Ctx, attempt, done) },
	}, nil
}

func endpointOf(i *discovery.Instance) outlier.Endpoint {
	return outlier.Endpoint{Addr: i.ID, Since: i.Since, Weight: i.Weight, Zone: i.Zone}
}

// recordOutcome finishes an attempt when gRPC reports its end. ctx is the call's context, which
// includes any timeout from the service config.
//
// The error does not show whether the instance responded. A server can return DeadlineExceeded
// itself, and gRPC reports no error if it discards a pick because the connection has just closed.
func recordOutcome(ctx context.Context, attempt *outlier.Attempt, done balancer.DoneInfo) {
	switch {
	case !done.BytesReceived:
		attempt.Unanswered(ctx, done.Err)
	case ctx.Err() != nil || outlier.DeadlinePassed(ctx):
		attempt.RespondedEarlier() // the caller ended a stream, whose bytes may be hours old
	default:
		attempt.Responded()
	}
}
