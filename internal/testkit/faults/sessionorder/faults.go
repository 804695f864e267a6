package sessionorder

import (
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// nemesis injects a run's faults, one after another.
type nemesis struct {
	*run
	ctx context.Context
	rng *rand.Rand
}

func (n *nemesis) injectAll() {
	if n.scenario.faults == 0 {
		n.wait(2, 3)
	}
	for i := range n.scenario.faults {
		n.wait(1, 2)
		members := n.membersLeaderFirst()
		others := interval(n.scenario.Members, n.scenario.Nodes())
		member := pick(n.rng, members[0], pick(n.rng, members...))
		node := pick(n.rng, append(slices.Clone(others), member, member)...)
		all := interval(0, n.scenario.Nodes())
		faults := []func(){
			func() { n.partition([]int{node}, all) },
			func() { n.block([]int{node}, all) },
			func() { n.pause(node) },
		}
		if len(members) > 1 {
			faults = append(faults,
				func() { n.partition([]int{member}, members) },
				func() { n.partition(members, members) })
		}
		if len(others) > 0 {
			faults = append(faults,
				func() { n.block(members[:1+n.rng.IntN(len(members))], others) }, // loses responses
				func() { n.partition([]int{pick(n.rng, others...)}, all) },
				func() { n.restart(pick(n.rng, others...)) })
		}
		if !n.scenario.oneReplica() {
			faults = append(faults, func() { n.restart(member) }, func() { n.restartAll(members) })
		}
		if n.scenario.Stress.Outrun != nil && len(members) > 1 && n.rng.IntN(3) == 0 {
			faults = []func(){func() { n.lag(members) }}
		}
		if nodes, ok := n.deployment.(Restartable); ok && n.scenario.hasOutageAt(i) {
			faults = []func(){func() { n.restartWithoutQuorum(nodes, members[0]) }}
		}
		sleep(n.ctx, period-time.Since(n.start)%period+between(n.rng, 0, busyTime))
		n.mu.Lock()
		n.faultBegan = n.now()
		n.mu.Unlock()
		pick(n.rng, faults...)()
	}
}

// wait sleeps for a random number of seconds.
func (n *nemesis) wait(low, high time.Duration) {
	sleep(n.ctx, between(n.rng, low*time.Second, high*time.Second))
}

func (n *nemesis) partition(a, b []int) {
	n.logf("partition %v from %v", a, b)
	n.drop(slices.Concat(links(a, b), links(b, a)))
}

func (n *nemesis) block(from, to []int) {
	n.logf("drop the traffic from %v to %v", from, to)
	n.drop(links(from, to))
}

func (n *nemesis) drop(blocked [][2]int) { n.dropDuring(blocked, func() { n.wait(1, 13) }) }

func (n *nemesis) dropDuring(blocked [][2]int, wait func()) {
	heal := n.deployment.Block(blocked)
	n.recordPartition(blocked)
	wait()
	n.mu.Lock()
	n.healed = n.now()
	n.mu.Unlock()
	n.logf("heal the network")
	heal()
}

// recordPartition sets run.partitioned.
func (n *nemesis) recordPartition(blocked [][2]int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.partitioned, n.healed = map[int]time.Duration{}, 0
	for a := range n.scenario.Members {
		reachable := slices.DeleteFunc(interval(0, n.scenario.Members), func(b int) bool {
			return slices.Contains(blocked, [2]int{a, b}) || slices.Contains(blocked, [2]int{b, a})
		})
		if len(reachable) <= n.scenario.Members/2 {
			n.partitioned[a] = n.now()
		}
	}
}

// rejoinTime is how long a member may still lack a quorum after its links have been restored.
const rejoinTime = time.Second

// partitionedSince returns since when a partition has kept the member from a quorum, or 0. The
// caller must hold r.mu.
func (r *run) partitionedSince(member int) time.Duration {
	if r.healed != 0 && r.now() > r.healed+rejoinTime {
		return 0
	}
	return r.partitioned[member]
}

func links(from, to []int) (all [][2]int) {
	for _, a := range from {
		for _, b := range to {
			if a != b {
				all = append(all, [2]int{a, b})
			}
		}
	}
	return all
}

func (n *nemesis) pause(node int) {
	n.logf("pause %d", node)
	resume := n.deployment.Pause(node)
	n.wait(1, 8)
	n.logf("resume %d", node)
	resume()
}

func (n *nemesis) stop(node int, graceful bool) {
	n.mu.Lock()
	n.stops++
	n.mu.Unlock()
	n.deployment.Stop(node, graceful)
}

func (n *nemesis) restart(node int) {
	graceful := n.rng.IntN(2) == 0
	n.logf("stop %d (graceful: %t)", node, graceful)
	n.stop(node, graceful)
	n.wait(0, 3)
	n.logf("start %d", node)
	n.deployment.Start(node)
}

// restartAll kills all members, and lets the first one run without a quorum for a while.
func (n *nemesis) restartAll(members []int) {
	n.logf("kill %v", members)
	for _, m := range members {
		n.stop(m, false)
	}
	for i, m := range members {
		n.logf("start %d", m)
		n.deployment.Start(m)
		if i == 0 {
			n.wait(1, 10)
		}
	}
}

// membersLeaderFirst returns the members, starting with the leader if one responds in time.
func (n *nemesis) membersLeaderFirst() []int {
	members := interval(0, n.scenario.Members)
	if i := slices.IndexFunc(members, n.leads); i > 0 {
		members[0], members[i] = members[i], members[0]
	}
	return members
}

func (n *nemesis) leads(member int) bool {
	ctx, cancel := context.WithTimeout(n.ctx, time.Second)
	defer cancel()
	conn, err := n.deployment.Dial(ctx, member)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return false
	}
	status, _ := io.ReadAll(conn) // a partial response is enough
	return strings.Contains(string(status), "Mode: leader")
}
