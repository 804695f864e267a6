package coord

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

var (
	identitySeed  = flag.Uint64("identity.seed", 1, "first seed of TestIdentityFaults")
	identitySeeds = flag.Uint64("identity.seeds", 1, "number of seeds that TestIdentityFaults runs")
)

// TestIdentityFaults checks linearizability and recovery under overlapping address reuse, address
// swaps, wiped disks, neighbouring clusters, DNS failures, kills and partitions. Every fourth seed
// adds a fourth voter, and begins its faults while the vote of one is suspended.
func TestIdentityFaults(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	for i := range *identitySeeds {
		seed := *identitySeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withNetwork(t, seed, func(t *testing.T, w *testNetwork) { runIdentityFaults(t, w, seed) })
		})
	}
}

func runIdentityFaults(t *testing.T, w *testNetwork, seed uint64) {
	w.net.KeepFsyncs()
	w.net.SetDistances(nemesis.NewTiming(seed).Link)
	c := newPodCluster(w, 3+2*int(seed%2), securityModes[seed%3])
	c.awaitRecovery()
	hasSpare := seed%4 == 0
	if hasSpare {
		c.addVoter()
		c.awaitRecovery()
	}
	rec, n := history.New(), nemesis.New(c, seed)
	n.Note = rec.Note
	defer func() {
		if t.Failed() {
			t.Log(n.Report())
		}
	}()
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	do(t, rec.Client("setup", "m0", c.node("m0").Tier()), 0, create("/log", tiers.Persistent))
	for _, name := range c.names {
		clients.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if node := c.node(name); node != nil {
					id := fmt.Sprintf("%s-%d", name, i)
					appendAndList(ctx, rec.Client(id, name, node.Tier()), id)
				}
				time.Sleep(time.Second)
			}
		})
	}
	if hasSpare {
		down := c.names[n.Rand().IntN(len(c.names))]
		c.kill(down)
		c.awaitVoters(c.others(down)...)
		t.Logf("the leader has suspended spare voter %s", down)
	}
	for range 3 {
		options := nemesis.Options{Longest: 30 * time.Second, Make: nemesis.AnyIdentity}
		if err := n.Run(ctx, nemesis.Generate(n.Rand(), options)); err != nil {
			t.Fatal(err)
		}
		c.awaitRecovery()
	}
	cancel()
	clients.Wait()
	for _, name := range c.names {
		appendAndList(t.Context(), rec.Client("final-"+name, name, c.node(name).Tier()), name)
	}
	if err := rec.Check(history.Options{UniqueData: true}); err != nil {
		t.Error(err)
	}
}

// appendAndList creates a znode and lists its siblings. The client records both results.
func appendAndList(ctx context.Context, client *history.Client, id string) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	tiers.Do(ctx, client, tiers.Txn{Ops: []tiers.Op{create("/log/"+id, tiers.Persistent)}})
	client.Read(ctx, tiers.Query{Path: "/log", Want: tiers.WantChildren})
}
