package shard_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

func expectReady(t *testing.T, when string, in *shard.Instance) {
	t.Helper()
	if err := in.ReadyErr(); err != nil {
		t.Errorf("%s: ReadyErr() = %v, want nil", when, err)
	}
}

func expectUnready(t *testing.T, in *shard.Instance, cause string) {
	t.Helper()
	err := in.ReadyErr()
	if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), cause) {
		t.Errorf("ReadyErr() = %v, want ErrUnavailable with %q", err, cause)
	}
}

func TestInstanceIsReadyFromFirstLoadUntilClose(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 4}, func(t *testing.T, g *group) {
		var failing atomic.Bool
		failing.Store(true)
		unload := make(chan struct{})
		a := g.join("a", shard.Config{
			Healthy: func(context.Context) error {
				if failing.Load() {
					return errors.New("disk failure")
				}
				return nil
			},
			Replica: func(ctx context.Context, n int, ready func()) {
				loadsIn(time.Duration(n)*10*time.Second)(ctx, n, ready)
				<-unload
			}})
		clustertest.Advance(5 * time.Second)
		expectUnready(t, a, "disk failure")
		failing.Store(false)
		clustertest.Advance(25 * time.Second)
		expectUnready(t, a, "shard 3")
		clustertest.Advance(10 * time.Second)

		// The instance stays ready even if no probe has seen it before these events.
		g.nodes["a"].Leave()
		expectReady(t, "after a lost session", a)
		failing.Store(true)
		clustertest.Advance(5 * time.Second)
		expectReady(t, "while unhealthy", a)

		go a.Close()
		clustertest.Advance(time.Second)
		if err := a.ReadyErr(); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("ReadyErr() during Close = %v, want ErrClosed", err)
		}
		close(unload)
	})
}

func TestInstanceWithoutShardsIsReady(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		slow := g.join("slow", shard.Config{Replica: loadsIn(30 * time.Second)})
		expectUnready(t, slow, "has not received its assignments")
		clustertest.Advance(time.Second)
		idle := g.join("idle", shard.Config{Replica: loadsIn(time.Hour)})
		clustertest.Advance(5 * time.Second)
		expectUnready(t, slow, "shard 0")
		expectReady(t, "while another instance loads", idle)

		if err := shard.SetDrained(t.Context(), g.node("operator"), path, "idle", true); err != nil {
			t.Fatal(err)
		}
		idle.Close()
		idle = g.join("idle", shard.Config{Replica: loadsIn(time.Hour)})
		clustertest.Advance(time.Second)
		expectReady(t, "after a restart while drained", idle)
	})
}

func TestLaterMovesAndDrainsDoNotAffectReadiness(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 2}, func(t *testing.T, g *group) {
		a := g.join("a", shard.Config{})
		clustertest.Advance(time.Second)
		b := g.join("b", shard.Config{Replica: loadsIn(30 * time.Second)})
		if err := a.SetWeight(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		clustertest.Advance(5 * time.Second)
		if moves := pendingFor(g.status(), "b"); len(moves) != 2 {
			t.Fatalf("shards that move to b = %v, want both", moves)
		}
		expectReady(t, "source of the drain", a)
		expectReady(t, "target of the drain", b)
	})
}

func TestInstanceIsReadyOnceFailingCopyIsAssignedElsewhere(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 2}, func(t *testing.T, g *group) {
		a := g.join("a", shard.Config{PrepareTimeout: 10 * time.Second,
			Replica: func(ctx context.Context, n int, ready func()) {
				loadsIn(time.Duration(n)*time.Hour)(ctx, n, ready)
			}})
		clustertest.Advance(time.Second)
		g.join("b", shard.Config{})
		expectUnready(t, a, "shard 1")
		clustertest.Advance(20 * time.Second)
		expectReady(t, "after b has taken the shard", a)
	})
}

// A probe that succeeded would let a StatefulSet deploy a broken build to every instance.
func TestInstanceThatCanLoadNothingStaysUnreadyWithoutAssignments(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 2}, func(t *testing.T, g *group) {
		var repaired atomic.Bool
		a := g.join("a", shard.Config{PrepareTimeout: 10 * time.Second,
			Replica: func(ctx context.Context, _ int, ready func()) {
				if repaired.Load() {
					ready()
					<-ctx.Done()
				}
			}})
		clustertest.Advance(time.Second)
		g.join("b", shard.Config{})
		clustertest.Advance(15 * time.Second)
		expectUnready(t, a, "PrepareTimeout")
		repaired.Store(true)
		polltest.UntilNoError(t, "a is ready after its repair", time.Second, 5*time.Minute, a.ReadyErr)
	})
}

// The instance a is the coordinator, so its crash leaves the group without one for some time.
func TestSuccessorOfCrashedInstanceIsReadyAfterLoadingItsCopies(t *testing.T) {
	withAgents(t, func(t *testing.T, g *agentGroup) {
		cfg := shard.Config{Spec: shard.Spec{Shards: 4, Secondaries: 1}, RestartGrace: time.Minute}
		for _, name := range []string{"a", "b"} {
			g.join(name, cfg)
			clustertest.Advance(10 * time.Second)
		}
		for _, name := range []string{"b", "a"} {
			g.take()
			g.Isolate(g.agents[name])
			successor := g.join(name, cfg)
			polltest.UntilNoError(t, "the successor is ready", 50*time.Millisecond, time.Minute,
				successor.ReadyErr)
			if loads, _ := g.take(); loads != 4 {
				t.Errorf("%s was ready after %d loads, want 4", name, loads)
			}
		}
	})
}

func TestInstanceIsReadyAsSoonAsItsLastCopyIsLoaded(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		loaded := make(chan func(), 1)
		a := g.join("a", shard.Config{Replica: func(ctx context.Context, _ int, ready func()) {
			loaded <- ready
			<-ctx.Done()
		}})
		clustertest.Advance(5 * time.Second)
		expectUnready(t, a, "shard 0")
		ready := <-loaded
		ready()
		expectReady(t, "after the call of ready", a)
	})
}
