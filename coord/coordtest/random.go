package coordtest

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Fault is a kind of fault that [Cluster.RandomFaults] injects.
type Fault string

// The kinds of faults.
const (
	Partitions    Fault = "partitions"     // partition up to half of the nodes, and heal
	Crashes       Fault = "crashes"        // crash one node, and restart it
	SessionExpiry Fault = "session expiry" // expire the sessions of one node
	Latency       Fault = "latency"        // raise the latency to at most 300 ms, and reset it
	LostResponses Fault = "lost responses" // lose the response to one node's next write
)

const (
	// maxFaultDuration is twice the default session timeout, so that sessions survive only some
	// of the faults.
	maxFaultDuration = 20 * time.Second
	maxFaultGap      = 5 * time.Second
	maxFaultLatency  = 300 * time.Millisecond
)

// step is one fault of a schedule.
type step struct {
	fault    Fault
	nodes    []int         // the affected nodes; only Partitions uses more than the first
	latency  time.Duration // for Latency
	gap      time.Duration // the healthy time before the fault
	duration time.Duration
}

// RandomFaults injects one random fault after another, and returns after about d, once the last
// fault is repaired and all nodes are ready. It uses the given kinds of faults, or all kinds if
// there are none. All nodes must be running, and earlier partitions and cuts are healed. If the
// kinds include [Crashes], run the application with [Cluster.Go].
//
// The schedule depends only on the seed, the number of nodes and the arguments of this and earlier
// calls. The test's log has each fault and the command that replays the schedule. A replay does not
// repeat the order in which goroutines run, so a rare failure may need several runs.
func (c *Cluster) RandomFaults(d time.Duration, kinds ...Fault) {
	c.t.Helper()
	all := []Fault{Partitions, Crashes, SessionExpiry, Latency, LostResponses}
	for _, kind := range kinds {
		if !slices.Contains(all, kind) {
			c.t.Fatalf("coordtest: RandomFaults: unknown fault %q: want one of %q", kind, all)
		}
	}
	if len(kinds) == 0 {
		kinds = all
	}
	if d <= 0 {
		c.t.Fatalf("coordtest: RandomFaults: the duration is %v: want a positive one", d)
	}
	clients := c.runningClients()
	if i := slices.Index(clients, nil); i >= 0 {
		c.t.Fatalf("coordtest: RandomFaults: node %d is crashed or paused: call Restart or Resume first", i)
	}
	c.mu.Lock()
	steps := plan(c.schedule, len(clients), d, kinds)
	partitioned := len(c.separated) > 0 || c.cut
	c.mu.Unlock()
	c.logf("random faults for %v; replay with: %s=%d go test -run %s", d, seedVariable, c.seed,
		runPattern(c.t.Name()))
	if partitioned {
		c.Heal()
	}
	for _, s := range steps {
		<-time.After(s.gap)
		c.inject(s)
	}
	for i := range clients { // a response that no write has claimed must not be lost later
		c.node("RandomFaults", i).machine.KeepResponses()
	}
	c.WaitReady()
}

// plan returns a schedule of at least one fault that takes d.
func plan(r *rand.Rand, nodes int, d time.Duration, kinds []Fault) (steps []step) {
	upTo := func(limit time.Duration) time.Duration {
		return time.Duration(1+r.Int64N(limit.Milliseconds())) * time.Millisecond
	}
	for d > 0 {
		s := step{
			fault: kinds[r.IntN(len(kinds))], nodes: r.Perm(nodes)[:1+r.IntN(max(nodes/2, 1))],
			latency: upTo(maxFaultLatency), gap: min(upTo(maxFaultGap), d/2),
		}
		if s.fault != SessionExpiry && s.fault != LostResponses {
			s.duration = upTo(maxFaultDuration)
		}
		if d-s.gap-s.duration < time.Second {
			s.duration = d - s.gap
		}
		d -= s.gap + s.duration
		steps = append(steps, s)
	}
	return steps
}

// inject causes the fault of s, and repairs it after s.duration.
func (c *Cluster) inject(s step) {
	c.t.Helper()
	i := s.nodes[0]
	switch s.fault {
	case Partitions:
		c.Partition(s.nodes)
		defer c.Heal()
	case Crashes:
		c.Crash(i)
		defer c.Restart(i)
	case SessionExpiry:
		c.ExpireSessions(i)
	case Latency:
		c.mu.Lock()
		low, high := c.minLatency, c.maxLatency
		c.mu.Unlock()
		c.SetLatency(s.latency/4, s.latency)
		defer c.SetLatency(low, high)
	case LostResponses:
		c.LoseResponse(i, "/")
	}
	<-time.After(s.duration)
}

// runPattern returns the shell-quoted argument of go test -run that selects only the named test.
func runPattern(name string) string {
	parts := strings.Split(name, "/")
	for i, part := range parts {
		parts[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	return "'" + strings.ReplaceAll(strings.Join(parts, "/"), "'", `'\''`) + "'"
}
