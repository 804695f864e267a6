package sessionorder

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faults/savedreads"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// SavedResponses is the subject that counts the reads of a readonly route that the run's own
// clients have received from a restarted member without a quorum.
const SavedResponses = "responses from a saved state"

// Restartable is a [Deployment] whose members run in this process, and can therefore have the
// outage of package savedreads.
type Restartable interface {
	// Process returns the API of a running member.
	Process(member int) savedreads.Process
	// Shutdown closes a member gracefully. Stop follows it.
	Shutdown(member int)
	// Count receives SavedResponses, OfflineHolderReads, Scans and the subjects of package
	// savedreads.
	Count(subject string, n int)
}

// hasOutageAt reports whether the fault with the given index is a restart without a quorum. Only a
// quarter of the seeds have one, because it lasts as long as three other faults.
func (s Scenario) hasOutageAt(fault int) bool {
	return !s.oneReplica() && slices.Contains(s.routes, readonlyRoute) &&
		int(s.Seed/2%5) == fault
}

// restartWithoutQuorum runs the outage of package savedreads, while the run's clients continue.
func (n *nemesis) restartWithoutQuorum(nodes Restartable, leader int) {
	o := &outage{nemesis: n, nodes: nodes, stopped: map[int]bool{}, started: map[int]time.Duration{}}
	violations, err := savedreads.Run(n.ctx, o, savedreads.Options{
		Members: n.scenario.Members, Leader: leader, Rand: n.rng, Logf: n.logf, Count: nodes.Count,
	})
	for _, v := range violations {
		n.t.Errorf("seed %d violates %v", n.scenario.Seed, v)
	}
	if err != nil {
		longtest.Livenessf(n.t, "seed %d: %v", n.scenario.Seed, err)
	}
}

// outage implements savedreads.Cluster.
type outage struct {
	*nemesis
	nodes    Restartable
	isolated bool
	stopped  map[int]bool
	started  map[int]time.Duration // when each running member has restarted without a quorum
}

func (o *outage) Isolate(members []int) (heal func()) {
	all := interval(0, o.scenario.Members)
	blocked := slices.Concat(links(members, all), links(all, members))
	unblock := o.deployment.Block(blocked)
	o.recordPartition(blocked)
	o.isolated = true
	return func() {
		o.countResponses()
		o.mu.Lock()
		o.healed = o.now()
		o.mu.Unlock()
		unblock()
	}
}

func (o *outage) Stop(member int, graceful bool) {
	o.countResponses()
	if graceful {
		o.nodes.Shutdown(member)
	}
	o.stop(member, graceful)
	o.stopped[member] = true
}

func (o *outage) Start(member int) {
	delete(o.stopped, member)
	if o.isolated || len(o.stopped) == o.scenario.Members-1 {
		o.mu.Lock()
		o.started[member] = o.now()
		o.mu.Unlock()
	} else {
		o.countResponses()
	}
	o.deployment.Start(member)
}

func (o *outage) Process(member int) (savedreads.Process, bool) {
	return o.nodes.Process(member), true
}

// countResponses counts SavedResponses at the members in o.started, and forgets those members.
func (o *outage) countResponses() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, c := range o.history.connections {
		if since, ok := o.started[c.node]; !ok || c.dialed < since {
			continue
		}
		for _, r := range c.requests {
			if len(r.shown) > 0 && !r.writes() && atOrBelow(r.shown[0].path, readonlyRoute) {
				o.nodes.Count(SavedResponses, 1)
			}
		}
	}
	clear(o.started)
}
