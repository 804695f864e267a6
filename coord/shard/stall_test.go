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
)

func TestStalledPrimaryLosesItsShards(t *testing.T) {
	for secondaries := range 2 {
		withGroup(t, shard.Spec{Shards: 6, Secondaries: secondaries}, func(t *testing.T, g *group) {
			var broken atomic.Bool
			broken.Store(true)
			a := g.join("a", shard.Config{})
			g.join("b", shard.Config{PrepareTimeout: 8 * time.Second,
				Primary: func(ctx context.Context, n int, token int64, ready func()) {
					if broken.Load() {
						ready = func() {}
					}
					g.primary("b")(ctx, n, token, ready)
				}})
			g.join("c", shard.Config{})
			router := g.router()
			g.expect(router, "a:2 b:2 c:2")
			var stalled context.Context
			for n := range 6 {
				if held := g.tenure(n); held.name == "b" {
					stalled = held.ctx
				}
			}
			clustertest.Advance(5 * time.Second)
			for n := range 6 {
				if name := router.Shard(n).Primary.Name; name != "a" && name != "c" {
					t.Errorf("after the deadline, the primary of shard %d is %q, want a or c",
						n, name)
				}
			}
			if cause := context.Cause(stalled); !errors.Is(cause, shard.ErrStalled) {
				t.Errorf("cause = %v, want ErrStalled", cause)
			}
			if err := a.Drain(t.Context()); err != nil {
				t.Fatal(err)
			}
			a.Close() // the next coordinator must also avoid b
			for range 12 {
				g.expect(router, "c:6")
			}
			if in := g.status().Instances[0]; in.State != "stalled" {
				t.Errorf("instance = %+v, want it stalled", in)
			}
			// The second round of stalls, at 88 s, doubles the penalty to 160 s.
			clustertest.Advance(2 * time.Minute)
			g.expect(router, "c:6")
			broken.Store(false)
			clustertest.Advance(20 * time.Second)
			g.expect(router, "c:6")
			clustertest.Advance(time.Minute)
			g.expect(router, "b:3 c:3")
		})
	}
}

func TestStalledPrimaryIsReplacedEvenIfCallbackHangs(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		stuck, readies := make(chan struct{}), make(chan func(), 1)
		defer close(stuck)
		a := g.join("a", shard.Config{PrepareTimeout: 2 * time.Second,
			Primary: func(ctx context.Context, n int, token int64, ready func()) {
				readies <- ready
				g.primary("a")(ctx, n, token, func() {})
				<-stuck
			}})
		router := g.router()
		g.expect(router, "a:1")
		(<-readies)()
		if _, _, err := a.Admit(t.Context(), "key", 0); !errors.Is(err, shard.ErrNotPrimary) {
			t.Errorf("Admit after a late call to ready = %v, want ErrNotPrimary", err)
		}
		want := shard.Move{Role: "primary", To: "a", Step: "starting", Reason: "stalled"}
		if moves := g.status().Moves; len(moves) != 1 || moves[0] != want {
			t.Errorf("moves = %+v, want only %+v", moves, want)
		}
		g.join("b", shard.Config{})
		g.expect(router, "b:1")
		clustertest.Advance(time.Minute)
		if in := g.status().Instances[0]; in.State != "stalled" {
			t.Errorf("while the callback hangs, instance = %+v, want it stalled", in)
		}
		expectDrainError(t, a, "shards [0] remain: they have moved, but their callbacks")
	})
}

func TestStalledPrimaryIsRetriedIfNoOtherInstanceExists(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		var calls atomic.Int32
		a := g.join("a", shard.Config{PrepareTimeout: time.Second,
			Primary: func(ctx context.Context, _ int, _ int64, ready func()) {
				if calls.Add(1) > 1 {
					ready()
				}
				<-ctx.Done()
			}})
		g.expect(g.router(), "a:1")
		_, done, err := a.Admit(t.Context(), "key", 0)
		if err != nil {
			t.Fatal(err)
		}
		done()
		if s := g.status(); s.Instances[0].State != "active" || len(s.Moves) > 0 {
			t.Errorf("status = %+v, want an active instance and no moves", s)
		}
	})
}

func expectDrainError(t *testing.T, instance *shard.Instance, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	err := instance.Drain(ctx)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), want) {
		t.Errorf("Drain = %v, want %q", err, want)
	}
}

func TestDrainErrorReportsRemainingShardsAndCause(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 12}, func(t *testing.T, g *group) {
		a := g.join("a", shard.Config{})
		g.expect(g.router(), "a:12")
		expectDrainError(t, a, "8 9] and 2 more remain: no other instance is active")
		g.join("b", shard.Config{Replica: loadsIn(time.Hour)})
		expectDrainError(t, a, `to "b" is in the step "preparing"`)
	})
}
