package shard_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

// copyLog counts the copies that Replica callbacks have loaded and unloaded.
type copyLog struct {
	mu             sync.Mutex
	loads, unloads int
	contexts       map[string]context.Context // of each instance's latest callback
}

func (l *copyLog) replica(name string) func(context.Context, int, func()) {
	return func(ctx context.Context, n int, ready func()) {
		l.mu.Lock()
		if l.loads++; l.contexts == nil {
			l.contexts = make(map[string]context.Context)
		}
		l.contexts[name] = ctx
		l.mu.Unlock()
		loadsIn(100*time.Millisecond)(ctx, n, ready)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.unloads++
	}
}

// take returns the counts since the previous call.
func (l *copyLog) take() (loads, unloads int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	loads, unloads, l.loads, l.unloads = l.loads, l.unloads, 0, 0
	return loads, unloads
}

func (l *copyLog) peers(t *testing.T, name string) shard.Peers {
	t.Helper()
	l.mu.Lock()
	ctx := l.contexts[name]
	l.mu.Unlock()
	peers, err := shard.ReadPeers(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return peers
}

// agentGroup runs each instance on its own agent of a one-member cluster, on fake time.
type agentGroup struct {
	*coordtest.Cluster
	*primaryLog
	copyLog
	agents map[string]int
}

func withAgents(t *testing.T, test func(*testing.T, *agentGroup)) {
	faketime.Test(t, func(t *testing.T) {
		test(t, &agentGroup{Cluster: seeded.NewCluster(t, 1),
			primaryLog: &primaryLog{t: t, latest: make(map[int]tenure)}, agents: make(map[string]int)})
	})
}

func (g *agentGroup) join(name string, cfg shard.Config) *shard.Instance {
	g.t.Helper()
	g.agents[name] = g.AddAgent()
	cfg.Name, cfg.Addr, cfg.Replica, cfg.Primary = name, name+":1", g.replica(name), g.primary(name)
	instance, err := shard.Join(g.t.Context(), g.Agent(g.agents[name]), path, cfg)
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { instance.Close() })
	return instance
}

func TestOutageUnloadsNoCopy(t *testing.T) {
	for secondaries := range 2 {
		withAgents(t, func(t *testing.T, g *agentGroup) {
			for _, name := range []string{"a", "b", "c"} {
				g.join(name, shard.Config{Spec: shard.Spec{Shards: 6, Secondaries: secondaries}})
			}
			clustertest.Advance(10 * time.Second)
			g.take()
			g.Crash(0)
			clustertest.Advance(time.Minute)
			if cause := context.Cause(g.tenure(0).ctx); !errors.Is(cause, shard.ErrLost) {
				t.Errorf("during the outage, the primary's cause = %v, want ErrLost", cause)
			}
			g.Restart(0)
			clustertest.Advance(time.Minute)
			for n := range 6 {
				if g.tenure(n).ctx.Err() != nil {
					t.Errorf("shard %d has no primary after the outage", n)
				}
			}
			if loads, unloads := g.take(); loads != 0 || unloads != 0 {
				t.Errorf("the outage loaded %d and unloaded %d copies, want none", loads, unloads)
			}
		})
	}
}

func TestReturningCopyIsDroppedOnlyIfPlacedElsewhere(t *testing.T) {
	for grace, wantUnloads := range map[time.Duration]int{0: 1, time.Hour: 0} {
		if longtest.Level1() && grace > 0 {
			continue
		}
		withAgents(t, func(t *testing.T, g *agentGroup) {
			for _, name := range []string{"a", "b", "c"} {
				g.join(name, shard.Config{Spec: shard.Spec{Shards: 1, Secondaries: 1}, RestartGrace: grace})
			}
			clustertest.Advance(time.Minute)
			old := g.tenure(0)
			if peers := g.peers(t, old.name); peers.LastToken != old.token || len(peers.Loaded) != 1 {
				t.Fatalf("peers = %+v, want the token %d and one secondary", peers, old.token)
			}
			g.Isolate(g.agents[old.name])
			clustertest.Advance(time.Minute)
			successor := g.tenure(0)
			if _, unloads := g.take(); unloads != 0 || successor.name == old.name {
				t.Fatalf("during the partition, %d copies were unloaded and %s is the primary", unloads,
					successor.name)
			}
			g.Heal()
			clustertest.Advance(time.Minute)
			if loads, unloads := g.take(); loads != 0 || unloads != wantUnloads {
				t.Fatalf("grace %v: the return loaded %d and unloaded %d copies, want 0 and %d", grace,
					loads, unloads, wantUnloads)
			}
			if grace == 0 {
				return
			}
			peers := g.peers(t, old.name)
			if peers.LastToken != successor.token || peers.LastPrimary.Name != successor.name ||
				!slices.Equal(peers.Loaded, []shard.Endpoint{peers.Primary}) {
				t.Errorf("after the return, peers = %+v, want the primary %s", peers, successor.name)
			}
		})
	}
}

func TestRollingReplacementLoadsFewCopies(t *testing.T) {
	for _, pause := range []time.Duration{0, 10 * time.Second} {
		if longtest.Level1() && pause > 0 {
			continue
		}
		withGroup(t, shard.Spec{Shards: 120, Secondaries: 1}, func(t *testing.T, g *group) {
			var log copyLog
			var old []*shard.Instance
			for i := range 6 {
				old = append(old, g.join(fmt.Sprint("old", i), shard.Config{Replica: log.replica("")}))
			}
			clustertest.Advance(10 * time.Second)
			log.take()
			for i, instance := range old {
				g.join(fmt.Sprint("new", i), shard.Config{Replica: log.replica("")})
				clustertest.Advance(pause)
				if err := errors.Join(instance.Drain(t.Context()), instance.Close()); err != nil {
					t.Fatal(err)
				}
				clustertest.Advance(pause)
			}
			clustertest.Advance(3 * time.Minute)
			g.expect(g.router(), "new0:20 new1:20 new2:20 new3:20 new4:20 new5:20")
			loads, _ := log.take()
			if t.Logf("pause %v: loaded %d copies; the minimum is 240", pause, loads); loads > 300 {
				t.Error("want at most 300")
			}
		})
	}
}

func TestRestartWithinGraceLoadsOnlyOwnCopies(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 24, Secondaries: 1}, func(t *testing.T, g *group) {
		var log copyLog
		cfg := shard.Config{Replica: log.replica(""), RestartGrace: time.Minute}
		instances, names := make(map[string]*shard.Instance), []string{"a", "b", "c", "d"}
		for _, name := range names {
			instances[name] = g.join(name, cfg)
		}
		router := g.router()
		g.expect(router, "a:6 b:6 c:6 d:6")
		for i, name := range names {
			log.take()
			instances[name].Close()
			clustertest.Advance(30 * time.Second)
			if all := g.status().Instances; len(all) != 4 || all[i].State != "absent" {
				t.Fatalf("instances = %+v, want %s absent", all, name)
			}
			for n := range 24 {
				if router.Shard(n).Token == 0 {
					t.Errorf("while %s restarts, shard %d has no primary", name, n)
				}
			}
			instances[name] = g.join(name, cfg)
			g.expect(router, "a:6 b:6 c:6 d:6")
			if loads, own := log.take(); loads != own || own == 0 {
				t.Errorf("restarting %s loaded %d copies, want its own %d", name, loads, own)
			}
		}
		instances["a"].Close()
		clustertest.Advance(61 * time.Second)
		g.expect(router, "b:8 c:8 d:8")
		if s := g.status(); len(s.Instances) != 3 || len(s.Moves) > 0 {
			t.Errorf("after the grace period, status = %+v, want 3 instances and no moves", s)
		}
	})
}
