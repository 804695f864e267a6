package coord

import (
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// These flags set the size of TestChangesReachManyAgents.
var (
	manyRelays = flag.Int("many.relays", 5, "relays of the simulated cluster")
	manyAgents = flag.Int("many.agents", 50, "agents of the simulated cluster")
)

// fanoutFixture holds agents that watch one value, and the relays that serve them.
type fanoutFixture struct {
	c         *testCluster
	relays    []*agent.Agent
	agents    []*agent.Agent
	eventChan eventChan
}

// open concurrently starts an agent for each configuration, and passes it to then.
func (x *fanoutFixture) open(cfgs []agent.Config, then func(*agent.Agent) error) []*agent.Agent {
	x.c.t.Helper()
	all := make([]*agent.Agent, len(cfgs))
	var work sync.WaitGroup
	turns := make(chan struct{}, 64)
	for i, cfg := range cfgs {
		turns <- struct{}{}
		work.Go(func() {
			defer func() { <-turns }()
			a, err := agent.Open(x.c.t.Context(), cfg)
			if err == nil {
				err = then(a)
			}
			if err != nil {
				x.c.t.Error(err)
			}
			all[i] = a
		})
	}
	work.Wait()
	if x.c.t.Failed() {
		x.c.t.FailNow()
	}
	return all
}

// addRelays starts n relays that connect to the members.
func (x *fanoutFixture) addRelays(n int) {
	var cfgs []agent.Config
	members := x.c.addresses()
	for i := range n {
		host := fmt.Sprintf("10.2.%d.%d", i/250, i%250+1)
		cfgs = append(cfgs, agent.Config{
			Members: members, Listen: host + ":7400", Network: x.c.net.Host(host),
		})
	}
	x.relays = x.open(cfgs, func(*agent.Agent) error { return nil })
}

// addAgents adds agents until there are n, spread over the relays.
func (x *fanoutFixture) addAgents(n int) {
	var cfgs []agent.Config
	for i := len(x.agents); i < n; i++ {
		cfgs = append(cfgs, agent.Config{
			Members: []string{x.relays[i%len(x.relays)].Addr().String()},
			Network: x.c.net.Host(fmt.Sprintf("10.3.%d.%d", i/250, i%250+1)),
		})
	}
	x.agents = append(x.agents, x.open(cfgs, func(a *agent.Agent) error {
		return a.Tier().AddWatch("/config/value", tiers.ScopePersistent, x.eventChan)
	})...)
}

// change writes the value. It returns the time from the acknowledgment until the last agent is
// notified, and the bytes that the leader sent.
func (x *fanoutFixture) change() (last time.Duration, sent int64) {
	leader := x.c.member(x.c.Leader())
	before := x.c.net.Sent(leader.host)
	do(x.c.t, leader.current().Tier(), 0, tiers.Op{
		Kind: tiers.OpSetData, Path: "/config/value", Version: tiers.AnyVersion,
		Data: make([]byte, 1000),
	})
	acknowledged := time.Now()
	for range x.agents {
		select {
		case <-x.eventChan:
		case <-time.After(10 * time.Second):
			x.c.t.Fatal("some agents received no event within 10s")
		}
	}
	return time.Since(acknowledged), x.c.net.Sent(leader.host) - before
}

// close closes the agents, then the relays.
func (x *fanoutFixture) close() {
	for _, group := range [][]*agent.Agent{x.agents, x.relays} {
		var work sync.WaitGroup
		for _, a := range group {
			work.Go(func() {
				if err := a.Close(); err != nil {
					x.c.t.Error(err)
				}
			})
		}
		work.Wait()
	}
}

// A change reaches all agents within a second. The leader's traffic does not grow with ten times as
// many agents.
func TestChangesReachManyAgents(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 5, nil)
		defer c.close()
		c.net.SetDelay(200*time.Microsecond, 2*time.Millisecond)
		tree := c.members[0].current().Tier()
		do(t, tree, 0, create("/config", tiers.Persistent))
		do(t, tree, 0, create("/config/value", tiers.Persistent))
		x := &fanoutFixture{c: c, eventChan: make(eventChan, *manyAgents)}
		defer x.close()
		x.addRelays(*manyRelays)
		var baseline int64 // bytes that the leader sends with a tenth of the agents
		for _, n := range []int{*manyAgents / 10, *manyAgents} {
			x.addAgents(n)
			slowest, minSent := time.Duration(0), int64(0)
			for range 3 {
				<-time.After(time.Second)
				last, sent := x.change()
				if slowest = max(slowest, last); minSent == 0 || sent < minSent {
					minSent = sent // the minimum contains the fewest heartbeats
				}
			}
			t.Logf("%d agents behind %d relays: last event after %v, leader sent %d bytes",
				n, len(x.relays), slowest, minSent)
			if slowest > time.Second {
				t.Errorf("the last of %d agents was notified after %v, want at most 1s", n, slowest)
			}
			if baseline == 0 {
				baseline = minSent
			}
			if minSent > baseline+baseline/10+2000 {
				t.Errorf("the leader sent %d bytes for %d agents, want about the %d that it sent for a tenth of them",
					minSent,
					n, baseline)
			}
		}
	})
}
