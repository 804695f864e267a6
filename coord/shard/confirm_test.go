package shard_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// The target crashes just after it has become ready, and does not restart. Its session outlasts the
// three seconds after which the source would be unloaded.
func TestSourceKeepsLastCopyIfTargetCrashes(t *testing.T) {
	for _, drain := range []bool{false, true} {
		withAgents(t, func(t *testing.T, g *agentGroup) {
			cfg := shard.Config{Spec: shard.Spec{Shards: 2}}
			source := g.join("a", cfg)
			clustertest.Advance(5 * time.Second)
			g.join("x", cfg)
			if drain {
				if err := source.SetWeight(t.Context(), 0); err != nil {
					t.Fatal(err)
				}
			}
			polltest.Until(t, "x serves a shard", 50*time.Millisecond, time.Minute, func() bool {
				return g.tenure(0).name == "x" || g.tenure(1).name == "x"
			})
			clustertest.Advance(time.Second)
			g.Isolate(g.agents["x"])
			if drain {
				ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
				defer cancel()
				const want = `"x" has not confirmed`
				if err := source.Drain(ctx); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("Drain() = %v, want an error that contains %s", err, want)
				}
			}
			clustertest.Advance(30 * time.Second)
			if _, unloads := g.take(); unloads != 0 {
				t.Errorf("drain %t: unloaded %d copies, want none", drain, unloads)
			}
			for n := range 2 {
				if got := g.tenure(n); got.name != "a" || got.ctx.Err() != nil {
					t.Errorf("primary of shard %d = %s (%v), want a", n, got.name, got.ctx.Err())
				}
			}
		})
	}
}

func TestFailedCopyDoesNotConfirmBeforeItsCallbackReturns(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		var log copyLog
		source := g.join("a", shard.Config{Replica: log.replica("a")})
		clustertest.Advance(5 * time.Second)
		finished := make(chan struct{})
		defer close(finished)
		g.join("x", shard.Config{Replica: func(ctx context.Context, _ int, ready func()) {
			ready()
			<-time.After(time.Second)
			shard.Fail(ctx, errors.New("the disk failed"))
			<-finished
		}})
		if err := source.SetWeight(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		clustertest.Advance(20 * time.Second)
		if _, unloads := log.take(); unloads != 0 {
			t.Errorf("unloaded %d copies after their replacement failed, want none", unloads)
		}
	})
}
