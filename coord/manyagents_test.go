package coord

import (
	"flag"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/tiers"
)

// These flags set the size of TestChangesReachManyAgents.
var (
	manyRelays = flag.Int("many.relays", 5, "relays of the simulated cluster")
	manyAgents = flag.Int("many.agents", 50, "agents of the simulated cluster")
)

// audience is agents that watch one value, and the relays that serve them. Each is a whole one.
type audience struct {
	c      *lifeCluster
	relays []*agent.Agent
	agents []*agent.Agent
	heard  heard
}

// open opens one more agent for each of cfgs, many at a time.
func (x *audience) open(cfgs []agent.Config, then func(*agent.Agent) error) []*agent.Agent {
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

// addRelays adds relays of the members.
func (x *audience) addRelays(n int) {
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
func (x *audience) addAgents(n int) {
	var cfgs []agent.Config
	for i := len(x.agents); i < n; i++ {
		cfgs = append(cfgs, agent.Config{
			Members: []string{x.relays[i%len(x.relays)].Addr().String()},
			Network: x.c.net.Host(fmt.Sprintf("10.3.%d.%d", i/250, i%250+1)),
		})
	}
	x.agents = append(x.agents, x.open(cfgs, func(a *agent.Agent) error {
		return a.Tier().AddWatch("/config/value", tiers.ScopePersistent, x.heard)
	})...)
}

// change writes the value. It returns how long after the answer the last agent has heard of it, and
// how many bytes the leader has sent until then.
func (x *audience) change() (last time.Duration, sent int64) {
	leader := x.c.member(x.c.Leader())
	before := x.c.net.Sent(leader.host)
	do(x.c.t, leader.now().Tier(), 0, tiers.Op{
		Kind: tiers.OpSetData, Path: "/config/value", Version: tiers.AnyVersion,
		Data: make([]byte, 1000),
	})
	answered := time.Now()
	for range x.agents {
		select {
		case <-x.heard:
		case <-time.After(10 * time.Second):
			x.c.t.Fatal("not all agents hear of a change")
		}
	}
	return time.Since(answered), x.c.net.Sent(leader.host) - before
}

// close ends the agents, then the relays.
func (x *audience) close() {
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

// A change reaches all agents within a second, and the leader sends no more for it when there are
// ten times as many.
func TestChangesReachManyAgents(t *testing.T) {
	t.Parallel()
	disks := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := newLifeCluster(t, 1, 5, disks, nil)
		defer c.close()
		c.net.SetDelay(200*time.Microsecond, 2*time.Millisecond)
		tree := c.members[0].now().Tier()
		do(t, tree, 0, create("/config", tiers.Persistent))
		do(t, tree, 0, create("/config/value", tiers.Persistent))
		x := &audience{c: c, heard: make(heard, *manyAgents)}
		defer x.close()
		x.addRelays(*manyRelays)
		var few int64 // what the leader sends for the fewer agents
		for _, n := range []int{*manyAgents / 10, *manyAgents} {
			x.addAgents(n)
			slowest, least := time.Duration(0), int64(0)
			for range 3 {
				<-time.After(time.Second)
				last, sent := x.change()
				if slowest = max(slowest, last); least == 0 || sent < least {
					least = sent // there are heartbeats besides
				}
			}
			t.Logf("%d agents behind %d relays: the last hears of a change after %v, for which the leader sends %d bytes", n, len(x.relays), slowest, least)
			if slowest > time.Second {
				t.Errorf("the last of %d agents hears of a change after %v", n, slowest)
			}
			if few == 0 {
				few = least
			}
			if least > few+few/10+2000 {
				t.Errorf("the leader sends %d bytes for %d agents, and %d for a tenth of them", least,
					n, few)
			}
		}
	})
}
