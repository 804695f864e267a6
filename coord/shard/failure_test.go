package shard_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
)

func TestFailingCallbackIsReportedAndReplaced(t *testing.T) {
	broken := errors.New("disk is full")
	for callback, cfg := range map[string]shard.Config{
		"Replica": {Replica: func(ctx context.Context, _ int, _ func()) { shard.Fail(ctx, broken) }},
		"Primary": {Primary: func(ctx context.Context, _ int, _ int64, _ func()) { shard.Fail(ctx, broken) }},
	} {
		withGroup(t, shard.Spec{Shards: 6, Secondaries: 1}, func(t *testing.T, g *group) {
			cfg.PrepareTimeout = 20 * time.Second
			g.join("bad", cfg)
			g.join("good1", shard.Config{})
			g.join("good2", shard.Config{})
			clustertest.Advance(5 * time.Second)
			if got := g.status().Errors; len(got) == 0 || got[0] != (shard.CallbackError{
				Shard: got[0].Shard, Instance: "bad", Callback: callback, Message: "disk is full"}) {
				t.Errorf("errors = %+v, want that of %s", got, callback)
			}
			clustertest.Advance(20 * time.Second)
			s := g.status()
			if s.Instances[0].State != "stalled" || slices.ContainsFunc(s.Routes,
				func(r shard.Route) bool {
					return r.Token == 0 || r.Primary.Name == "bad" || len(r.Secondaries) != 1
				}) {
				t.Errorf("status = %+v, want a stalled instance, and two working copies of each shard", s)
			}
		})
	}
}

func TestShardThatFailsEverywhereStallsNoInstance(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 12, Secondaries: 1}, func(t *testing.T, g *group) {
		for _, name := range []string{"a", "b", "c"} {
			g.join(name, shard.Config{PrepareTimeout: 2 * time.Second,
				Primary: func(ctx context.Context, n int, token int64, ready func()) {
					if n != 0 {
						g.primary(name)(ctx, n, token, ready)
					}
				}})
		}
		for range 10 {
			clustertest.Advance(10 * time.Second)
			for _, in := range g.status().Instances {
				if in.State != "active" {
					t.Fatalf("instance = %+v, want it active", in)
				}
			}
		}
	})
}

func TestSourceStaysLoadedUntilSuccessorIsReady(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		var log copyLog
		a := g.join("a", shard.Config{Replica: log.replica("a")})
		clustertest.Advance(time.Second)
		previous, caughtUp := g.tenure(0), make(chan struct{})
		g.join("b", shard.Config{Replica: log.replica("b"),
			Primary: func(ctx context.Context, n int, token int64, ready func()) {
				peers, err := shard.ReadPeers(ctx)
				if err != nil || peers.Token != token || peers.LastToken != previous.token ||
					!slices.Equal(peers.Loaded, []shard.Endpoint{{Name: "a", Addr: "a:1"}}) {
					t.Errorf("ReadPeers = %+v, %v, want the source", peers, err)
				}
				<-caughtUp
				g.primary("b")(ctx, n, token, ready)
			}})
		expectDrainError(t, a, `to "b" is in the step "starting"`)
		if _, unloads := log.take(); unloads != 0 {
			t.Error("the source was unloaded before the new primary was ready")
		}
		close(caughtUp)
		if err := a.Drain(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestUnhealthyInstanceServesNoShardsButKeepsCopies(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 4}, func(t *testing.T, g *group) {
		var log copyLog
		var aFails, bFails atomic.Bool
		config := func(failing *atomic.Bool) shard.Config {
			return shard.Config{Replica: log.replica(""), Healthy: func(context.Context) error {
				if failing.Load() {
					return errors.New("database is down")
				}
				return nil
			}}
		}
		bFails.Store(true)
		g.join("a", config(&aFails))
		g.join("b", config(&bFails))
		router := g.router()
		g.expect(router, "a:4")
		aFails.Store(true)
		g.expect(router, ":4")
		aFails.Store(false)
		g.expect(router, "a:4")
		if loads, unloads := log.take(); loads != 4 || unloads != 0 {
			t.Errorf("loaded %d and unloaded %d copies, want 4 and 0", loads, unloads)
		}
		bFails.Store(false)
		g.expect(router, "a:2 b:2")
	})
}

func TestRunningInstancesMayShareName(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 6}, func(t *testing.T, g *group) {
		for range 3 {
			g.join("worker", shard.Config{})
			clustertest.Advance(5 * time.Second)
		}
		for _, in := range g.status().Instances {
			if in.State != "active" || in.Primaries != 2 {
				t.Errorf("instance = %+v, want it active with 2 primaries", in)
			}
		}
	})
}

func TestGroupRecoversFromDeletedZnodes(t *testing.T) {
	for _, below := range []string{"", "/assignments", "/instances", "/shards", "/shards/1"} {
		withGroup(t, shard.Spec{Shards: 4, Secondaries: 1}, func(t *testing.T, g *group) {
			for _, name := range []string{"a", "b"} {
				g.join(name, shard.Config{Replica: loadsIn(time.Millisecond)})
			}
			router := g.router()
			g.expect(router, "a:2 b:2")
			err := data.Delete(t.Context(), g.node("operator"), path+below, data.Recursive())
			if err != nil && !errors.Is(err, tiers.ErrNotEmpty) {
				t.Fatal(err)
			}
			clustertest.Advance(10 * time.Second)
			g.expect(router, "a:2 b:2")
			if s := g.status(); len(s.Moves) > 0 || s.Instances[0].Primaries != 2 {
				t.Errorf("after deleting %s, status = %+v, want a settled group", path+below, s)
			}
		})
	}
}

func TestOperatorDrainSurvivesRestart(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 4, Secondaries: 1}, func(t *testing.T, g *group) {
		a := g.join("a", shard.Config{})
		g.join("b", shard.Config{})
		router, operator := g.router(), g.node("operator")
		g.expect(router, "a:2 b:2")
		err := shard.SetDrained(t.Context(), operator, path, "c", true)
		if !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("draining an unknown instance = %v, want ErrBadArguments", err)
		}
		if err := shard.SetDrained(t.Context(), operator, path, "a", true); err != nil {
			t.Fatal(err)
		}
		g.expect(router, "b:4")
		a.Close()
		var log clustertest.LogBuffer
		g.join("a", shard.Config{Logger: log.Logger()})
		g.expect(router, "b:4")
		if got := log.String(); strings.Count(got, "starts drained") != 1 || !strings.Contains(got, " age=") {
			t.Errorf("log = %q, want one warning with the age of the drain", got)
		}
		if in := g.status().Instances[0]; in.State != "drained" {
			t.Errorf("instance = %+v, want it drained", in)
		}
		if err := shard.SetDrained(t.Context(), operator, path, "a", false); err != nil {
			t.Fatal(err)
		}
		err = shard.SetDrained(t.Context(), operator, path, "b", false)
		if !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("ending a drain that was never requested = %v, want ErrBadArguments", err)
		}
		g.expect(router, "a:2 b:2")
	})
}

func TestReadPeersRequiresCallbackContext(t *testing.T) {
	if _, err := shard.ReadPeers(t.Context()); !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("ReadPeers = %v, want ErrBadArguments", err)
	}
}

// While a group is being deleted, an instance can recreate the Spec's znode without data.
func TestGroupRestoresEmptiedSpec(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 4}, func(t *testing.T, g *group) {
		g.join("a", shard.Config{})
		router := g.router()
		g.expect(router, "a:4")
		g.store(map[string]string{"/shards": ""})
		g.expect(router, "a:4")
	})
}
