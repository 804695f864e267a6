// Package searchcluster prepares a cluster of package coordtest for a random search.
package searchcluster

import (
	"context"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// Option returns an option for one call of coordtest.NewCluster. It gives all links and disks the
// [faults.Timing] of the seed, including those of the nodes and hosts that are added later, and
// counts [SuspendedVoters] and the subjects of package wiretap in checked. Cluster.SetLatency adds
// to those times. Members log to the Log of their machine, which a fault can stall.
func Option(t testing.TB, seed uint64, checked *longtest.Coverage) coordtest.Option {
	timing := faults.NewTiming(seed)
	t.Logf("seed %d simulates %v", seed, timing)
	return coordtest.Configure(func(i int, cfg *coord.Config) {
		machine := cfg.Network.(*clustertest.Machine)
		machine.Fsync = timing.Fsync(machine.IP)
		cfg.Logger = CountSuspensions(machine.Log.Logger(), checked)
		if i == 0 {
			machine.Net.SetDistances(timing.Link)
			wiretap.New(checked.Add).Attach(t, machine.Net)
		}
	})
}

// These are the subjects that CountAgent counts.
const (
	// CachedReads are the reads that an agent has served without a member.
	CachedReads = "cached reads"
	// AgentResends are the requests that an agent has resent after losing its connection.
	AgentResends = "resent agent requests"
)

// CountAgent counts the subjects above for the agent on node i, whenever it crashes and at the end
// of the test.
func CountAgent(c *coordtest.Cluster, i int, checked *longtest.Coverage) {
	machine := c.Network(i).(*clustertest.Machine)
	add := func(subject string, n int64) {
		if n > 0 { // a count of zero would make the subject mandatory
			checked.Add(subject, int(n))
		}
	}
	c.Go(i, func(ctx context.Context) {
		agent, earlier := c.Agent(i), machine.InstantReads()
		<-ctx.Done()
		add(CachedReads, machine.InstantReads()-earlier)
		add(AgentResends, agent.Stats().Retries)
	})
}
