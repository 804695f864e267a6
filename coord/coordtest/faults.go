package coordtest

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Isolate partitions node i from all other nodes until [Cluster.Heal]. The node keeps running, and
// its connections stall without being reset.
func (c *Cluster) Isolate(i int) {
	c.t.Helper()
	c.node("Isolate", i)
	c.logf("isolate node %d", i)
	c.separate([][]int{{i}})
}

// Partition blocks all traffic between nodes in different groups until [Cluster.Heal]. The nodes
// that are in no group, including agents that are added later, form one more group. Partitions
// accumulate.
func (c *Cluster) Partition(groups ...[]int) {
	c.t.Helper()
	named := slices.Concat(groups...)
	if len(named) == 0 {
		c.t.Fatalf("coordtest: Partition: the groups contain no node")
	}
	for k, i := range named {
		c.node("Partition", i)
		if slices.Contains(named[:k], i) {
			c.t.Fatalf("coordtest: Partition: node %d is listed twice", i)
		}
	}
	c.logf("partition %v from the other nodes", groups)
	c.separate(groups)
}

func (c *Cluster) separate(groups [][]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	named := slices.Concat(groups...)
	var rest []int
	for i := range c.nodes {
		if !slices.Contains(named, i) {
			rest = append(rest, i)
		}
	}
	sides := [][]string{c.hosts(rest)}
	for _, group := range groups {
		sides = append(sides, c.hosts(group))
	}
	c.net.Partition(sides...)
	c.separated = append(c.separated, named...)
}

// Cut blocks the traffic from one node to another until [Cluster.Heal]. The opposite direction
// keeps working on established connections. A new connection needs both directions.
func (c *Cluster) Cut(from, to int) {
	c.t.Helper()
	sender, receiver := c.node("Cut", from), c.node("Cut", to)
	if from == to {
		c.t.Fatalf("coordtest: Cut: both ends are node %d: want two different nodes", from)
	}
	c.logf("cut the link from node %d to node %d", from, to)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut = true
	c.net.Cut(sender.machine.IP, receiver.machine.IP)
}

// Pause makes node i appear to the other nodes as a process that is stopped by SIGSTOP or a long
// garbage collection: it sends and receives nothing until [Cluster.Resume], and then all delayed
// messages arrive. Heal does not end a pause, but a crash does.
//
// Go cannot suspend goroutines, so the node's timers and its application keep running. For example,
// the context of a lock is canceled on time. Check fencing with work that ignores that context.
func (c *Cluster) Pause(i int) {
	c.t.Helper()
	c.setPaused("Pause", i, true)
	c.logf("pause node %d", i)
}

// Resume ends the pause of node i. It does not wait for the node to catch up; see
// [Cluster.WaitReady].
func (c *Cluster) Resume(i int) {
	c.t.Helper()
	c.setPaused("Resume", i, false)
	c.logf("resume node %d", i)
}

func (c *Cluster) setPaused(op string, i int, paused bool) {
	c.t.Helper()
	n := c.node(op, i)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case n.state != running:
		c.t.Fatalf("coordtest: %s: node %d is %s, but must be %s", op, i, n.state, running)
	case paused && n.paused:
		c.t.Fatalf("coordtest: %s: node %d is already paused", op, i)
	case paused:
		c.net.Freeze(n.machine.IP)
	case !n.paused:
		c.t.Fatalf("coordtest: %s: node %d is not paused", op, i)
	default:
		c.net.Thaw(n.machine.IP)
	}
	n.paused = paused
}

// Heal removes all partitions and cuts. It does not restart or resume nodes or reset the latency,
// and does not wait for the nodes to reconnect; see [Cluster.WaitReady].
func (c *Cluster) Heal() {
	c.t.Helper()
	c.logf("heal the network")
	c.mu.Lock()
	defer c.mu.Unlock()
	c.separated, c.cut = nil, false
	c.net.Heal()
}

// SetLatency delays each message between nodes by a random time from low to high. The default is
// 0.1 to 0.5 ms.
func (c *Cluster) SetLatency(low, high time.Duration) {
	c.t.Helper()
	if low < 0 || high < low {
		c.t.Fatalf("coordtest: SetLatency: %v to %v: want 0 <= low <= high", low, high)
	}
	c.logf("set the latency to between %v and %v", low, high)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.minLatency, c.maxLatency = low, high
	c.net.SetDelay(low, high)
}

// ExpireSessions ends the sessions that the application holds on node i, without waiting for their
// timeout. Their contexts, and those of their locks, are canceled with a cause that matches
// strata.ErrSessionExpired. Their ephemeral znodes are then deleted. If the node cannot reach a
// quorum, ExpireSessions returns within five seconds, and the znodes may remain until the sessions
// time out. The node opens a new session when it next needs one.
func (c *Cluster) ExpireSessions(i int) {
	c.t.Helper()
	c.client("ExpireSessions", i)
	c.logf("expire the sessions of node %d", i)
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	c.node("ExpireSessions", i).machine.ExpireSessions(ctx)
}

// LoseResponse drops the response to the next successful write at or below path that the
// application makes through node i. The write is applied, but fails with an error that matches
// strata.ErrUnknownOutcome. Each call affects one write, unless the node crashes first. Recipes
// that recover from a lost response by themselves, such as locks, do not return the error.
func (c *Cluster) LoseResponse(i int, path string) {
	c.t.Helper()
	c.client("LoseResponse", i)
	if !tiers.ValidPath(path) {
		c.t.Fatalf("coordtest: LoseResponse: invalid path %q: want a path such as /orders", path)
	}
	c.logf("lose the response to the next write to %s through node %d", path, i)
	c.node("LoseResponse", i).machine.LoseResponse(path)
}
