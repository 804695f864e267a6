package limits_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
)

// gatedCluster is a cluster whose members share one Gate, with two agents. Tests limit the noisy
// agent, which has the tag "report", and check that the quiet one is unaffected.
type gatedCluster struct {
	*coordtest.Cluster
	members      int
	gate         *gate.Gate
	noisy, quiet *agent.Agent
	noisyHost    string
}

func newGatedCluster(t *testing.T, members int) *gatedCluster {
	t.Helper()
	c := &gatedCluster{members: members, gate: new(gate.Gate)}
	c.Cluster = seeded.NewCluster(t, members, coordtest.Configure(func(_ int, cfg *coord.Config) {
		cfg.Traffic, cfg.Tick = gate.Sink{Gate: c.gate}, time.Second
	}))
	noisy := c.AddAgent(func(cfg *agent.Config) { cfg.Tag = "report" })
	quiet := c.AddAgent(func(cfg *agent.Config) { cfg.Tag = "shop" })
	c.noisy, c.quiet, c.noisyHost = c.Agent(noisy), c.Agent(quiet), c.Host(noisy)
	return c
}

// crashNoisyMember crashes the member that serves the noisy agent.
func (c *gatedCluster) crashNoisyMember() {
	for i := range c.members {
		if c.Node(i).Name() == c.noisy.Member() {
			c.Crash(i)
			return
		}
	}
}

type discardWatcher struct{}

func (*discardWatcher) Notify(tiers.Event) {}

// createOp returns an operation that creates path with the path as its data.
func createOp(path string, mode tiers.CreateMode) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(path), Mode: mode,
		ACL: tiers.OpenACL}
}

// commit applies op in session s, and fails the test on error.
func commit(t *testing.T, tier tiers.Tier, s tiers.SessionID, op tiers.Op) tiers.Receipt {
	t.Helper()
	r, err := tiers.Do(t.Context(), tier, tiers.Txn{Session: s, Ops: []tiers.Op{op}})
	if err != nil {
		t.Fatal(err)
	}
	return r
}
