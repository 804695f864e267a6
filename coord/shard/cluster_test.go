package shard_test

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// Instances run on three real members and an agent, on fake time.
func TestGroupAndRoutersSurvivePartitions(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), coordtest.NewCluster(t, 3, coordtest.Seed(3))
		agent := c.AddAgent()
		c.WaitReady()
		nodes := []strata.Client{c.Node(0), c.Node(1), c.Node(2), c.Agent(agent)}
		// The late agent must start without a quorum, so the test opens it on the network itself.
		network := c.Network(0).(*clustertest.Machine).Net
		const lateHost = "10.0.9.1"
		l := &primaryLog{t: t, latest: make(map[int]tenure)}
		for i, node := range nodes {
			name := fmt.Sprint("i", i)
			instance, err := shard.Join(ctx, node, path, shard.Config{Name: name,
				Spec: shard.Spec{Shards: 12, Secondaries: 1}, Primary: l.primary(name)})
			if err != nil {
				t.Fatal(err)
			}
			defer instance.Close()
		}
		follow := func(node strata.Client) *shard.Router {
			router, err := shard.Follow(ctx, node, path)
			if err != nil {
				t.Fatal(err)
			}
			return router
		}
		router := follow(nodes[3])
		defer router.Close()
		const balanced = "i0:3 i1:3 i2:3 i3:3"
		<-time.After(5 * time.Second)
		expectPrimaries(t, router, balanced)

		c.Isolate(0)
		<-time.After(30 * time.Second)
		expectPrimaries(t, router, "i1:4 i2:4 i3:4")
		c.Heal()
		<-time.After(30 * time.Second)
		expectPrimaries(t, router, balanced)
		if age := router.Age(); age > 3*time.Second {
			t.Errorf("age with a quorum = %v, want at most 3s", age)
		}

		// Callers that start without a quorum get the last table.
		network.Partition([]string{c.Host(0)}, []string{c.Host(1)},
			[]string{c.Host(2), c.Host(agent), lateHost})
		<-time.After(20 * time.Second)
		late, err := coord.Open(ctx, coord.Config{Role: coord.Agent, Join: []string{c.Host(2) + ":7400"},
			Network: network.Host(lateHost), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer late.Close()
		for _, node := range []strata.Client{nodes[0], nodes[3], late} {
			stale := follow(node)
			expectPrimaries(t, stale, balanced)
			if age := stale.Age(); age < 20*time.Second || age > time.Minute {
				t.Errorf("age without a quorum = %v, want 20s to 1m", age)
			}
			stale.Close()
			if _, err := shard.Inspect(ctx, node, path); err != nil {
				t.Error(err)
			}
		}
		network.Heal()
		<-time.After(time.Minute)
		expectPrimaries(t, router, balanced)
	})
}
