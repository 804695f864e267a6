package coord

import (
	"context"
	"fmt"
	"os"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/ctxerr"
)

// PrepareStop blocks until this member can stop without costing the cluster its quorum, and until a
// member that is not stopping, if there is one, has all its znodes on eventual routes. The member
// keeps serving meanwhile. Call Close within a minute afterwards, or the planned stop is canceled,
// as it is if ctx is done first.
//
// Members that call PrepareStop together take turns, and [Status.StopDelay] has the reason for a
// delay. If all voters are stopping, or there is no quorum, PrepareStop returns after a minute. One
// of only one or two voters may stop although that interrupts the quorum.
//
// Outside Kubernetes, every voter keeps its vote. To shrink a cluster there, use [Node.Leave] or
// [Node.ChangeMember]. A pod, which is a process with KUBERNETES_SERVICE_HOST in its environment,
// cannot distinguish a restart from a scale-down. If the stopping pods are the last voters by name,
// they therefore give up their votes until they run again; see [Status.Demoted].
//
// It returns nil immediately on a member that is not ready, on an agent, and with Role Auto, whose
// Shutdown hands over the vote.
func (n *Node) PrepareStop(ctx context.Context) error {
	return n.PrepareStopWith(ctx, StopOptions{})
}

// StopOptions configures [Node.PrepareStopWith].
type StopOptions struct {
	// Demote makes a voter give up its vote until it runs again, as a scale-down requires. The last
	// voter, and one without a quorum, keeps it.
	Demote bool
}

// PrepareStopWith is like [Node.PrepareStop], with options.
func (n *Node) PrepareStopWith(ctx context.Context, options StopOptions) error {
	return n.prepareStop(ctx, stopMode(options))
}

func (n *Node) prepareStop(ctx context.Context, mode membership.StopMode) error {
	if err := ctxerr.Of(ctx); err != nil {
		return fmt.Errorf("coord: prepare to stop: %w", err)
	}
	m := memberOf(n)
	if m == nil || m.cfg.fleet != nil || m.readyErr() != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.running, cancel)()
	if err := m.stopGuard.Wait(ctx, mode); err != nil {
		return fmt.Errorf("coord: prepare to stop member %s: %w", m.cfg.Name, err)
	}
	return nil
}

func stopMode(options StopOptions) membership.StopMode {
	switch {
	case options.Demote:
		return membership.DemoteSelf
	case os.Getenv("KUBERNETES_SERVICE_HOST") != "": // the kubelet sets it in every container
		return membership.InferScaleDown
	}
	return membership.KeepVotes
}

// demoted returns Status.Demoted. A fleet's non-voters are managed by its autopilot, and a member
// that is not ready may not know the current configuration.
func (m *member) demoted() []string {
	if m.cfg.fleet != nil || m.readyErr() != nil {
		return nil
	}
	return m.roster.Demoted()
}

func (m *member) suspendVote(ctx context.Context, name string) error {
	return m.changeMember(ctx, name, membership.SuspendVote, false)
}
