package data_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// The agent loses its member's response, and another client changes the znodes before the agent has
// looked up the outcome.
func TestAgentReconstructsResultOfPutThatCreatedItsZnode(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c, ctx := seeded.NewCluster(t, 1), t.Context()
		index := c.AddAgent()
		agent, network := c.Agent(index), c.Network(index).(*clustertest.Machine).Net
		put := func(tree data.Tree, path string) {
			if _, err := data.Put(ctx, tree, path, nil); err != nil {
				t.Error(err)
			}
		}
		put(agent, "/old")
		c.Cut(0, index)
		var stats []tiers.Stat
		done := make(chan error)
		go func() {
			var err error
			stats, err = new(data.Txn).Put("/a/new", nil).Put("/b/new", nil).Put("/old", nil).
				Commit(ctx, agent)
			done <- err
		}()
		time.Sleep(100 * time.Millisecond)
		created, err := data.Stat(ctx, c.Node(0), "/a/new")
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{"/a/new", "/b/new", "/old"} {
			put(c.Node(0), path)
		}
		network.Reset(c.Host(0), c.Host(index))
		c.Heal()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		for i, version := range []int32{0, 0, 1} {
			if s := stats[i]; s.Version != version || s.Mzxid != created.Czxid {
				t.Errorf("Stat %d = %+v, want version %d at zxid %v", i, s, version, created.Czxid)
			}
		}
	})
}
