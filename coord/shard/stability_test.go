package shard_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
)

// failAfterReady calls ready, and fails after the given time.
func failAfterReady(ctx context.Context, d time.Duration, ready func()) {
	ready()
	select {
	case <-time.After(d):
		shard.Fail(ctx, errors.New("replication broke"))
	case <-ctx.Done():
	}
}

func TestPrimaryThatFailsAfterReadyIsReplaced(t *testing.T) {
	for _, lasts := range []time.Duration{0, 2 * time.Second, 7 * time.Second} {
		withGroup(t, shard.Spec{Shards: 2, Secondaries: 1}, func(t *testing.T, g *group) {
			g.join("bad", shard.Config{PrepareTimeout: 10 * time.Second, Replica: loadsIn(0),
				Primary: func(ctx context.Context, _ int, _ int64, ready func()) {
					failAfterReady(ctx, lasts, ready)
				}})
			g.join("good", shard.Config{})
			clustertest.Advance(lasts + time.Second)
			for range 10 {
				clustertest.Advance(770 * time.Millisecond)
				if s := g.status(); len(s.Errors) != 1 {
					t.Fatalf("ready lasts %v: errors = %+v, want one", lasts, s.Errors)
				}
			}
			clustertest.Advance(10 * time.Second)
			g.expect(g.router(), "good:2")
			if in := g.status().Instances[0]; in.State != "stalled" {
				t.Errorf("ready lasts %v: instance = %+v, want it stalled", lasts, in)
			}
		})
	}
}

func TestReplicaThatFailsAfterReadyDisplacesNoCopy(t *testing.T) {
	for secondaries := range 2 {
		for _, lasts := range []time.Duration{0, 2 * time.Second} {
			withGroup(t, shard.Spec{Shards: 12, Secondaries: secondaries}, func(t *testing.T, g *group) {
				var log copyLog
				g.join("a", shard.Config{Replica: log.replica("")})
				g.join("b", shard.Config{Replica: log.replica("")})
				clustertest.Advance(10 * time.Second)
				log.take()
				g.join("x", shard.Config{PrepareTimeout: 10 * time.Second,
					Replica: func(ctx context.Context, _ int, ready func()) {
						failAfterReady(ctx, lasts, ready)
					}})
				stalled := false
				for range 20 {
					clustertest.Advance(3 * time.Second)
					stalled = stalled || g.status().Instances[2].State == "stalled"
				}
				if _, unloads := log.take(); unloads != 0 || !stalled {
					t.Errorf("%d secondaries, ready lasts %v: %d copies unloaded and stalled = %t, want 0 and true",
						secondaries, lasts, unloads, stalled)
				}
			})
		}
	}
}

func TestOccasionalPrimaryFailureKeepsInstanceActive(t *testing.T) {
	for _, replica := range []func(context.Context, int, func()){nil, loadsIn(0)} {
		withGroup(t, shard.Spec{Shards: 2, Secondaries: 1}, func(t *testing.T, g *group) {
			g.join("a", shard.Config{PrepareTimeout: 5 * time.Second, Replica: replica,
				Primary: func(ctx context.Context, _ int, _ int64, ready func()) {
					failAfterReady(ctx, 22*time.Second, ready)
				}})
			g.join("b", shard.Config{})
			clustertest.Advance(50 * time.Second)
			g.expect(g.router(), "a:1 b:1")
			if s := g.status(); s.Instances[0].State != "active" || len(s.Errors) > 0 {
				t.Errorf("status = %+v, want active instances and no errors", s)
			}
		})
	}
}

// The coordinator keeps the restart history in memory, so "a" must be the coordinator, not "x".
func TestCrashLoopingInstanceGetsNoPrimariesUntilStable(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 4, Secondaries: 1}, func(t *testing.T, g *group) {
		cfg := shard.Config{Replica: loadsIn(100 * time.Millisecond)}
		g.join("a", cfg)
		router := g.router()
		g.expect(router, "a:4")
		for i := range 8 {
			x := g.join("x", cfg)
			if clustertest.Advance(3 * time.Second); i >= 2 {
				expectPrimaries(t, router, "a:4")
			}
			g.nodes["x"].Leave()
			x.Close()
		}
		g.join("x", cfg)
		clustertest.Advance(15 * time.Second)
		g.expect(router, "a:2 x:2")
	})
}

func TestFailingHealthChecksUnloadNoCopyWithoutReplacement(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 12, Secondaries: 1}, func(t *testing.T, g *group) {
		var failing atomic.Int32 // the number of unhealthy instances
		for i := range int32(3) {
			g.join(fmt.Sprint("i", i), shard.Config{Replica: loadsIn(100 * time.Millisecond),
				Healthy: func(context.Context) error {
					if i < failing.Load() {
						return errors.New("database is down")
					}
					return nil
				}})
		}
		for range 4 {
			clustertest.Advance(15 * time.Second)
			copies := 0
			for _, in := range g.status().Instances {
				copies += in.Primaries + in.Secondaries
			}
			if copies != 24 {
				t.Errorf("%d unhealthy instances: %d copies, want 24", failing.Load(), copies)
			}
			failing.Add(1)
		}
	})
}

func TestRepairedShardLeavesNoInstanceStalled(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 3, Secondaries: 1}, func(t *testing.T, g *group) {
		repaired := time.Now().Add(45 * time.Second)
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			// The instance c has not retried successfully by the time that it is replaced. If it is
			// the target of a move instead, it recovers before it misses a deadline by itself.
			loads := repaired
			if name == "c" {
				loads = loads.Add(3 * time.Second)
			}
			g.join(name, shard.Config{PrepareTimeout: 10 * time.Second,
				Replica: func(ctx context.Context, n int, ready func()) {
					if n != 0 || !time.Now().Before(loads) {
						loadsIn(100*time.Millisecond)(ctx, n, ready)
					}
				}})
		}
		clustertest.Advance(time.Until(repaired))
		for range 10 {
			clustertest.Advance(2 * time.Second)
			for _, in := range g.status().Instances {
				if in.State != "active" {
					t.Fatalf("instance = %+v, want it active", in)
				}
			}
		}
	})
}

func TestFailingPrimaryIsNotListedAsSecondary(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 2}, func(t *testing.T, g *group) {
		g.join("a", shard.Config{Replica: loadsIn(0),
			Primary: func(context.Context, int, int64, func()) {}})
		clustertest.Advance(5 * time.Second)
		s := g.status()
		if slices.ContainsFunc(s.Routes, func(r shard.Route) bool { return len(r.Secondaries) > 0 }) ||
			len(s.Moves) != 2 || s.Moves[0].Step != "starting" {
			t.Errorf("status = %+v, want two starting primaries and no secondaries", s)
		}
	})
}
