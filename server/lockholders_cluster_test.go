package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// nemesisCluster adapts a simulation to faults.Cluster. Its methods also accept the names of relays
// and agents, so a fault affects one of those if its field Who names it.
type nemesisCluster struct {
	simulation
	t          *testing.T
	checked    *longtest.Coverage
	members    int
	names      []string       // of all nodes, by index
	operations sync.WaitGroup // the calls that operate has started

	// The nemesis's goroutine owns these fields.
	crashed  map[int]bool
	stopping map[int]chan struct{} // closed when the member's graceful shutdown has returned
}

func newNemesisCluster(
	t *testing.T, s sessionorder.Scenario, checked *longtest.Coverage,
	configureAgent func(*agent.Config), options ...coordtest.Option,
) *nemesisCluster {
	c := &nemesisCluster{
		simulation: newSearchSimulation(t, s, checked, configureAgent, options...), t: t,
		checked: checked, members: s.Members,
		crashed: make(map[int]bool), stopping: make(map[int]chan struct{}),
	}
	for i := range s.Nodes() {
		switch {
		case i < s.Members:
			c.names = append(c.names, memberName(i))
		case i < s.Members+s.Relays:
			c.names = append(c.names, fmt.Sprint("relay", i))
		default:
			c.names = append(c.names, fmt.Sprint("agent", i))
		}
	}
	return c
}

func (c *nemesisCluster) index(name string) int { return slices.Index(c.names, name) }

func (c *nemesisCluster) Members() []string       { return c.names[:c.members] }
func (c *nemesisCluster) Host(name string) string { return c.simulation.Host(c.index(name)) }
func (c *nemesisCluster) Net() *simnet.Net        { return c.net }

func (c *nemesisCluster) Running(name string) bool {
	i := c.index(name)
	return !c.crashed[i] && c.stopping[i] == nil
}

func (c *nemesisCluster) Leader() string {
	followers := make(map[string]int)
	for i, name := range c.Members() {
		if !c.Running(name) {
			continue
		}
		leader, _, _ := strings.Cut(c.Node(i).Status().Leader, "-") // Role Auto adds a suffix
		followers[leader]++
		if followers[leader] > c.members/2 {
			return leader
		}
	}
	return ""
}

// Disk returns an unused disk for an agent, and for a member that is not running. coordtest fails
// the test if a disk fault keeps a member from stopping or starting.
func (c *nemesisCluster) Disk(name string) *simdisk.Disk {
	if i := c.index(name); i < c.members && c.Running(name) {
		if disk := c.Network(i).(*clustertest.Machine).Disk(); disk != nil { // nil without a vote
			return disk
		}
	}
	return simdisk.New(0, 0)
}

// Kill always loses the writes that were not synced. It first lets a graceful shutdown finish.
func (c *nemesisCluster) Kill(name string, _ simdisk.Tail) {
	i, disk := c.index(name), c.Disk(name)
	if stopped := c.stopping[i]; stopped != nil {
		<-stopped
		delete(c.stopping, i)
	}
	if !c.crashed[i] {
		c.Crash(i)
		c.crashed[i] = true
	}
	disk.Set(simdisk.Faults{})
}

func (c *nemesisCluster) Stop(member string) {
	if !c.Running(member) {
		return
	}
	c.Disk(member).Set(simdisk.Faults{})
	node, stopped := c.Node(c.index(member)), make(chan struct{})
	c.stopping[c.index(member)] = stopped
	c.operations.Go(func() {
		defer close(stopped)
		c.t.Logf("Close of %s = %v", member, node.Close())
	})
}

// Start leaves an agent to restartAgents, because an agent cannot start until a member serves it.
func (c *nemesisCluster) Start(name string) error {
	if i := c.index(name); i < c.members {
		c.Kill(name, simdisk.TailLost) // completes a graceful shutdown
		c.Restart(i)
		c.crashed[i] = false
	}
	return nil
}

// restartAgents restarts the crashed relays and agents. The cluster must be healthy.
func (c *nemesisCluster) restartAgents() {
	for i := c.members; i < len(c.names); i++ {
		if c.crashed[i] {
			c.Restart(i)
			c.crashed[i] = false
		}
	}
}

// SetVote makes one attempt, so a member can remain a non-voter.
func (c *nemesisCluster) SetVote(member string, votes bool) {
	change, subject := coord.DemoteMember, "demotions"
	if votes {
		change, subject = coord.PromoteMember, "promotions"
	}
	c.operate(c.Leader(), subject, func(ctx context.Context, node *coord.Node) error {
		return node.ChangeMember(ctx, member, change, false)
	})
}

// coordtest offers no clock faults, leadership transfers or upgrades.
func (*nemesisCluster) Clock(string) *faults.Clock       { return faults.NewClock() }
func (*nemesisCluster) Handover(string)                  {}
func (*nemesisCluster) Exchange(string, bool) string     { return "" }
func (*nemesisCluster) Retune(string, *rand.Rand) string { return "" }
func (*nemesisCluster) Raise() string                    { return "" }

// operate starts an administrative call at a member, if that is running. If the call succeeds, it
// counts toward the given subject of the search.
func (c *nemesisCluster) operate(
	member, subject string, call func(context.Context, *coord.Node) error,
) {
	if member == "" || !c.Running(member) {
		return
	}
	node := c.Node(c.index(member))
	c.operations.Go(func() {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
		defer cancel()
		if call(ctx, node) == nil {
			c.checked.Add(subject, 1)
		}
	})
}

// quorumErr returns an error unless every member reaches a quorum. All members must be running.
func (c *nemesisCluster) quorumErr(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for i, name := range c.Members() {
		if err := tiers.Sync(ctx, c.Node(i).Tier(), tiers.OwnPath); err != nil {
			return fmt.Errorf("%s reaches no quorum: %w", name, err)
		}
	}
	return nil
}

// lockNode returns the member or agent that runs on a node.
func (c *nemesisCluster) lockNode(i int) lock.Node {
	if i < c.members {
		return c.Node(i)
	}
	return c.Agent(i)
}

// stallLogs returns a fault that blocks the logs of all nodes, as a failed collector does. It lasts
// until it is healed or the node crashes, so it affects the other faults of that period.
func (c *nemesisCluster) stallLogs() faults.Fault {
	logOf := func(i int) *clustertest.Log { return &c.Network(i).(*clustertest.Machine).Log }
	return holderFault{"stall logs", func(*rand.Rand) (func(), string) {
		for i, name := range c.names {
			if c.Running(name) {
				logOf(i).Stall()
			}
		}
		return func() {
			for i := range c.names {
				if blocked := logOf(i).Resume(); blocked > 0 { // zero would make the subject mandatory
					c.checked.Add("blocked log writes", blocked)
				}
			}
		}, "of all nodes"
	}}
}
