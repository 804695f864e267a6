package shard_test

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// crashAndRestart starts a new process of an instance while the old one's session is still alive.
func (g *agentGroup) crashAndRestart(name string, cfg shard.Config) {
	g.Isolate(g.agents[name])
	g.join(name, cfg)
}

func TestCrashLoopWithoutSecondariesLosesItsShards(t *testing.T) {
	withAgents(t, func(t *testing.T, g *agentGroup) {
		cfg := shard.Config{Spec: shard.Spec{Shards: 4}}
		g.join("a", cfg)
		clustertest.Advance(10 * time.Second)
		g.join("x", cfg)
		for range 4 {
			clustertest.Advance(20 * time.Second)
			g.crashAndRestart("x", cfg)
		}
		for n := range 4 {
			if got := g.tenure(n); got.name != "a" || got.ctx.Err() != nil {
				t.Errorf("primary of shard %d = %s (%v), want a", n, got.name, got.ctx.Err())
			}
		}
	})
}

func TestSourceStaysLoadedIfReplacementCrashesAfterReady(t *testing.T) {
	withAgents(t, func(t *testing.T, g *agentGroup) {
		cfg := shard.Config{Spec: shard.Spec{Shards: 2}}
		g.join("a", cfg)
		clustertest.Advance(10 * time.Second)
		g.join("x", cfg)
		polltest.Until(t, "x serves a shard", 50*time.Millisecond, time.Minute, func() bool {
			return g.tenure(0).name == "x" || g.tenure(1).name == "x"
		})
		clustertest.Advance(500 * time.Millisecond)
		g.crashAndRestart("x", cfg)
		clustertest.Advance(5 * time.Second)
		if _, unloads := g.take(); unloads != 0 {
			t.Errorf("unloaded %d copies after their replacement crashed, want none", unloads)
		}
	})
}

func TestDrainingSourceResumesIfNewPrimaryFails(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 2}, func(t *testing.T, g *group) {
		cfg := shard.Config{Replica: loadsIn(100 * time.Millisecond), PrepareTimeout: 10 * time.Second}
		source, router := g.join("a", cfg), g.router()
		g.expect(router, "a:2")
		cfg.Primary = func(context.Context, int, int64, func()) {}
		g.join("x", cfg)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := source.Drain(ctx); err == nil {
			t.Error("Drain() = nil, want a timeout")
		}
		expectPrimaries(t, router, "a:2")
	})
}
