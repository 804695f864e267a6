package strong

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faults/savedreads"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// runOutage restarts members without a quorum, and checks the final state again. All members must
// be voters.
//
// Rules delay and fail individual steps meanwhile, such as the writes of the applied index. They
// start no events and crash no members, because package savedreads must know which have a quorum.
func (x *consensusRun) runOutage(r *rand.Rand) {
	names := x.cluster.Members()
	var rules []faultRule
	for range r.IntN(8) {
		rule := newFaultRule(r, faultFocuses[r.IntN(len(faultFocuses))], names)
		if rule.effect != effectCrash {
			rule.event = eventNone
			rules = append(rules, rule)
		}
	}
	x.monitor.tracef("OUTAGE with %d rules", len(rules))
	ctx, cancel := context.WithCancel(x.ctx)
	x.injector.beginRound(ctx, rules)
	x.savedReads = make(map[string]int)
	violations, err := savedreads.Run(ctx, consensusOutage{x, forkRand(r)}, savedreads.Options{
		Members: len(names), Leader: slices.Index(names, x.cluster.Leader()), Rand: r,
		Logf: x.monitor.tracef, Count: func(subject string, n int) { x.savedReads[subject] += n },
	})
	cancel()
	x.injector.endRound()

	for _, v := range violations {
		x.monitor.failf(savedStateReads, "%v", v)
	}
	if err != nil && x.ctx.Err() == nil {
		x.monitor.failf(convergence, "%v", err)
	}
	x.awaitCatchUp()
	if x.ctx.Err() == nil {
		x.checkFinalState()
	}
}

// consensusOutage implements savedreads.Cluster.
type consensusOutage struct {
	*consensusRun
	rand *rand.Rand
}

func (o consensusOutage) Isolate(members []int) (heal func()) {
	c := o.cluster
	for _, i := range members {
		for _, peer := range c.members {
			if m := c.members[i]; m != peer {
				c.net.Partition([]string{m.ip}, []string{peer.ip})
			}
		}
	}
	return c.net.Heal
}

func (o consensusOutage) Stop(member int, graceful bool) {
	m := o.cluster.members[member]
	if graceful && m.currentTier() != nil {
		o.cluster.Stop(m.name)
	} else {
		o.cluster.Kill(m.name, simdisk.Tail(o.rand.IntN(3)))
	}
	m.mu.Lock()
	stopped := m.stopped
	m.mu.Unlock()
	<-stopped
}

func (o consensusOutage) Start(member int) {
	if err := o.cluster.Start(o.cluster.members[member].name); err != nil {
		o.cluster.t.Errorf("start member %d: %v", member, err)
	}
}

// Process waits for the member's start, which the rules can delay.
func (o consensusOutage) Process(member int) (savedreads.Process, bool) {
	for start := time.Now(); time.Since(start) < recoveryLimit; {
		if tier := o.cluster.members[member].currentTier(); tier != nil {
			return savedreads.Process{
				Readonly: savedreads.ReadonlyOver(tier), Strong: tier,
			}, true
		}
		if !pause(o.ctx, 10*ms) {
			break
		}
	}
	return savedreads.Process{}, false
}
