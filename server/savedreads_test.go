package server

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faults/savedreads"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// This file adds the outage of package savedreads to TestSessionOrder and TestLockHolders.

func processOf(node *coord.Node) savedreads.Process {
	return savedreads.Process{
		Readonly: node.Tier(), Strong: node.Tier(),
		Lock: func(ctx context.Context) error {
			held, err := lock.New(node, "/locks/outage").TryAcquire(ctx)
			if err == nil {
				_ = held.Release(ctx) // only the grant matters
			}
			return err
		},
	}
}

// outageSimulation is the deployment of TestSessionOrder.
type outageSimulation struct {
	simulation
	t       *testing.T
	checked *longtest.Coverage
}

var _ sessionorder.Restartable = outageSimulation{}

func (s outageSimulation) Process(member int) savedreads.Process { return processOf(s.Node(member)) }

func (s outageSimulation) Shutdown(member int) {
	s.t.Logf("Close of member %d = %v", member, s.Node(member).Close())
}

func (s outageSimulation) Count(subject string, n int) { s.checked.Add(subject, n) }

// restartWithoutQuorum runs an outage while the contenders continue. The cluster must be healthy.
// It returns an error if the cluster does not recover.
func (x *holderRun) restartWithoutQuorum(ctx context.Context, r *rand.Rand) error {
	violations, err := savedreads.Run(ctx, holderOutage{x}, savedreads.Options{
		Members: x.scenario.Members, Leader: x.cluster.index(x.cluster.Leader()), Rand: r,
		Logf: x.ledger.Note, Count: x.checked.Add,
	})
	for _, v := range violations {
		x.t.Errorf("seed %d violates %v", x.scenario.Seed, v)
	}
	if err != nil {
		return err
	}
	return awaitRecovery(func() error { return x.cluster.quorumErr(ctx) })
}

// holderOutage implements savedreads.Cluster. Agents and clients still reach an isolated member.
type holderOutage struct{ *holderRun }

func (o holderOutage) Isolate(members []int) (heal func()) {
	hosts := o.hosts()[:o.scenario.Members]
	for _, m := range members {
		o.cluster.net.Partition(hosts[m:m+1], slices.Concat(hosts[:m], hosts[m+1:]))
	}
	return o.cluster.net.Heal
}

func (o holderOutage) Stop(member int, graceful bool) {
	if graceful {
		o.cluster.Stop(memberName(member))
	}
	o.cluster.Kill(memberName(member), simdisk.TailLost)
}

func (o holderOutage) Start(member int) {
	if err := o.cluster.Start(memberName(member)); err != nil {
		o.t.Errorf("start member %d: %v", member, err)
	}
}

func (o holderOutage) Process(member int) (savedreads.Process, bool) {
	return processOf(o.cluster.Node(member)), true
}
