package invoices

import (
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
)

// The README shows this test.
func TestPartitionedHolderStopsFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 3, coordtest.Seed(1))
		first, err := lock.New(c.Node(0), "/locks/job").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c.Isolate(0) // the next call waits until node 0's session expires
		if _, err := lock.New(c.Node(1), "/locks/job").Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		if first.Context().Err() == nil {
			t.Error("two nodes hold the lock")
		}
	})
}

// See docs/testing.md.
func TestRelayServesAgentWithoutAccessToMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 1, coordtest.Seed(1))
		relay := c.AddAgent(func(cfg *agent.Config) { cfg.Listen = ":7500" })
		a := c.AddAgent(func(cfg *agent.Config) { cfg.Members = []string{c.Host(relay) + ":7500"} })
		c.Cut(a, 0)
		if _, err := c.Agent(a).Put(t.Context(), "/greeting", []byte("hello")); err != nil {
			t.Fatal(err)
		}
		if n := c.Agent(relay).Agents(); n != 1 {
			t.Errorf("the relay serves %d agents, want 1", n)
		}
	})
}
