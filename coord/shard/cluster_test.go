package shard_test

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// TestPartitions runs instances on real members and an agent, on fake time.
func TestPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer func() { <-time.After(time.Minute) }() // memberlist does not join its last probe
		ctx, network := t.Context(), simnet.New(3)
		ips := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"}
		join := []string{ips[0] + ":7400", ips[1] + ":7400", ips[2] + ":7400"}
		open := func(ip string, cfg coord.Config) *coord.Node {
			cfg.Network, cfg.Logger = network.Host(ip), slog.New(slog.DiscardHandler)
			node, err := coord.Open(ctx, cfg)
			if err != nil {
				t.Fatal(err)
			}
			return node
		}
		var nodes []*coord.Node
		for i, bind := range join {
			nodes = append(nodes, open(ips[i], coord.Config{Name: fmt.Sprint("m", i),
				Dir: t.TempDir(), Bind: bind, Join: join, BootstrapExpect: 3}))
			defer nodes[i].Close()
		}
		nodes = append(nodes, open(ips[3], coord.Config{Role: coord.Agent, Join: join}))
		defer nodes[3].Close()
		l := &ledger{t: t, latest: make(map[int]tenure)}
		for i, node := range nodes {
			name := fmt.Sprint("i", i)
			instance, err := shard.Join(ctx, node, path, shard.Config{Name: name,
				Spec: shard.Spec{Shards: 12, Secondaries: 1}, Primary: l.primary(name)})
			if err != nil {
				t.Fatal(err)
			}
			defer instance.Close()
		}
		follow := func(node *coord.Node) *shard.Router {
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

		network.Partition(ips[:1], ips[1:])
		<-time.After(30 * time.Second)
		expectPrimaries(t, router, "i1:4 i2:4 i3:4")
		network.Heal()
		<-time.After(30 * time.Second)
		expectPrimaries(t, router, balanced)
		if age := router.Age(); age > 3*time.Second {
			t.Errorf("age with a quorum = %v", age)
		}

		// Callers that start without a quorum get the last table.
		network.Partition(ips[:1], ips[1:2], []string{ips[2], ips[3], "10.0.0.5"})
		<-time.After(20 * time.Second)
		late := open("10.0.0.5", coord.Config{Role: coord.Agent, Join: join[2:]})
		defer late.Close()
		for _, node := range []*coord.Node{nodes[0], nodes[3], late} {
			stale := follow(node)
			expectPrimaries(t, stale, balanced)
			if age := stale.Age(); age < 20*time.Second || age > time.Minute {
				t.Errorf("age without a quorum = %v", age)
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
