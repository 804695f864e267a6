package shard_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const path = "/locks/users"

// primaryLog records the latest primary of each shard, and checks that primaries never overlap and
// that their tokens increase.
type primaryLog struct {
	t      *testing.T
	mu     sync.Mutex
	latest map[int]tenure
}

type tenure struct {
	ctx   context.Context
	name  string
	token int64
}

func (l *primaryLog) primary(name string) func(context.Context, int, int64, func()) {
	return func(ctx context.Context, n int, token int64, ready func()) {
		l.mu.Lock()
		if old, ok := l.latest[n]; ctx.Err() == nil {
			if ok && (old.ctx.Err() == nil || old.token >= token) {
				l.t.Errorf("shard %d: %s started with token %d, conflicting with %s and token %d",
					n, name, token, old.name, old.token)
			}
			l.latest[n] = tenure{ctx, name, token}
		}
		l.mu.Unlock()
		ready()
		<-ctx.Done()
	}
}

func (l *primaryLog) tenure(n int) tenure {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.latest[n]
}

// group is a shard group on an in-memory tree and fake time.
type group struct {
	*primaryLog
	cluster  *clustertest.Cluster
	spec     shard.Spec
	nodes    map[string]*clustertest.Node
	cleanups []func()
}

func withGroup(t *testing.T, spec shard.Spec, test func(*testing.T, *group)) {
	clustertest.Run(t, memtier.Options{}, func(t *testing.T, c *clustertest.Cluster) {
		g := &group{primaryLog: &primaryLog{t: t, latest: make(map[int]tenure)}, cluster: c, spec: spec,
			nodes: make(map[string]*clustertest.Node)}
		defer func() {
			for _, cleanup := range g.cleanups {
				cleanup()
			}
		}()
		test(t, g)
	})
}

func (g *group) node(name string) *clustertest.Node {
	node := g.cluster.NewNode()
	node.Backend = withFeed{node.Backend, g.cluster.Tier}
	g.nodes[name] = node
	return node
}

type withFeed struct {
	tiers.Tier
	tiers.Feeder
}

// join starts an instance. Instances queue for the coordinator election in the order of the calls,
// so the oldest instance is the coordinator.
func (g *group) join(name string, cfg shard.Config) *shard.Instance {
	g.t.Helper()
	node := g.node(name)
	cfg.Spec, cfg.Name, cfg.Addr = g.spec, name, name+":1"
	if cfg.Primary == nil {
		cfg.Primary = g.primary(name)
	}
	instance, err := shard.Join(g.t.Context(), node, path, cfg)
	if err != nil {
		g.t.Fatal(err)
	}
	g.cleanups = append(g.cleanups, func() { instance.Close(); node.Leave() })
	synctest.Wait() // Join can return before the instance has entered the election
	return instance
}

func (g *group) router() *shard.Router {
	g.t.Helper()
	router, err := shard.Follow(g.t.Context(), g.node("router"), path)
	if err != nil {
		g.t.Fatal(err)
	}
	g.cleanups = append(g.cleanups, router.Close)
	return router
}

func (g *group) status() *shard.Status {
	g.t.Helper()
	status, err := shard.Inspect(g.t.Context(), g.node("operator"), path)
	if err != nil {
		g.t.Fatal(err)
	}
	return status
}

// expect advances time by five seconds, and checks the number of primaries per instance.
func (g *group) expect(router *shard.Router, want string) {
	g.t.Helper()
	clustertest.Advance(5 * time.Second)
	expectPrimaries(g.t, router, want)
}

func expectPrimaries(t *testing.T, router *shard.Router, want string) {
	t.Helper()
	counts := make(map[string]int)
	for n := range router.Spec().Shards {
		counts[router.Shard(n).Primary.Name]++
	}
	if got := fmt.Sprint(counts); got != "map["+want+"]" {
		t.Fatalf("primaries = %s, want %s", got, want)
	}
}

func loadsIn(d time.Duration) func(context.Context, int, func()) {
	return func(ctx context.Context, _ int, ready func()) {
		select {
		case <-time.After(d):
			ready()
			<-ctx.Done()
		case <-ctx.Done():
		}
	}
}

func TestFailoverPromotesWarmSecondary(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 12, Secondaries: 1}, func(t *testing.T, g *group) {
		for _, name := range []string{"a1", "a2", "b1", "b2"} {
			g.join(name, shard.Config{Zone: name[:1], Replica: loadsIn(3 * time.Second)})
		}
		router := g.router()
		g.expect(router, "a1:3 a2:3 b1:3 b2:3")
		before, tenures := g.status().Routes, make(map[int]tenure)
		for n, route := range before {
			tenures[n] = g.tenure(n)
			if len(route.Secondaries) != 1 || route.Secondaries[0].Zone == route.Primary.Zone ||
				route.Token != tenures[n].token {
				t.Fatalf("route = %+v, want the primary's token and one secondary in another zone",
					route)
			}
		}
		g.nodes["a1"].Leave() // the coordinator loses its session
		clustertest.Advance(time.Second)
		for n, old := range before {
			if old.Primary.Name != "a1" {
				continue
			}
			if cause := context.Cause(tenures[n].ctx); !errors.Is(cause, shard.ErrLost) {
				t.Errorf("shard %d: cause = %v, want ErrLost", n, cause)
			}
			if now := router.Shard(n); now.Primary != old.Secondaries[0] {
				t.Errorf("route changed from %+v to %+v, want the secondary promoted", old, now)
			}
		}
		clustertest.Advance(time.Minute)
		g.expect(router, "a1:3 a2:3 b1:3 b2:3")
		if allocs := testing.AllocsPerRun(100, func() { router.Lookup("key") }); allocs > 0 {
			t.Errorf("Lookup allocates %v times, want 0", allocs)
		}
	})
}

func TestPlannedMovesArePreparedAndThrottled(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 8}, func(t *testing.T, g *group) {
		a, router := g.join("a", shard.Config{}), g.router()
		g.expect(router, "a:8")
		b := g.join("b", shard.Config{Replica: loadsIn(8 * time.Second), MaxMoves: 2})
		g.expect(router, "a:8")
		moves := g.status().Moves
		if len(moves) != 2 || moves[0] != (shard.Move{Shard: moves[0].Shard, Role: "primary",
			From: "a", To: "b", Step: "preparing", Reason: "rebalance"}) {
			t.Fatalf("moves = %+v, want two moves from a to b that are preparing", moves)
		}
		old := g.tenure(moves[0].Shard)
		g.expect(router, "a:6 b:2")
		if cause := context.Cause(old.ctx); cause != shard.ErrMoved {
			t.Errorf("cause = %v, want ErrMoved", cause)
		}
		if err := a.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		g.expect(router, "b:8")
		if s := g.status(); len(s.Moves) > 0 || s.Instances[0].State != "drained" {
			t.Errorf("status = %+v, want a drained and no moves", s)
		}
		if err := a.SetWeight(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		g.expect(router, "a:6 b:2")
		b.Close()
		g.expect(router, "a:8")
		if err := b.Drain(t.Context()); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("Drain after Close = %v, want ErrClosed", err)
		}
	})
}

func TestHandoverTimeoutCancelsRequestsAndThenRevokesShard(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		stuck := make(chan struct{})
		defer close(stuck)
		a := g.join("a", shard.Config{HandoverTimeout: 8 * time.Second,
			Primary: func(ctx context.Context, n int, token int64, ready func()) {
				g.primary("a")(ctx, n, token, ready)
				<-stuck
			}})
		router := g.router()
		g.expect(router, "a:1")
		g.join("b", shard.Config{})
		token := router.Lookup("key").Token
		if _, _, err := a.Admit(t.Context(), "key", token+1); !errors.Is(err, shard.ErrNotPrimary) {
			t.Errorf("Admit with another token = %v, want ErrNotPrimary", err)
		}
		request, done, err := a.Admit(t.Context(), "key", token)
		if err != nil {
			t.Fatal(err)
		}
		defer done()
		a.SetWeight(t.Context(), 0)
		g.expect(router, "a:1")
		if _, _, err := a.Admit(t.Context(), "key", token); err == nil || request.Err() != nil {
			t.Errorf("during the handover, Admit = %v and the old request's error = %v, want only Admit to fail",
				err, request.Err())
		}
		g.expect(router, "a:1")
		if cause := context.Cause(request); cause != shard.ErrMoved {
			t.Errorf("after the first deadline, cause = %v, want ErrMoved", cause)
		}
		clustertest.Advance(2 * time.Second)
		g.expect(router, "b:1")
	})
}

func TestUnhealthyInstanceGivesUpItsPrimaries(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 4, Secondaries: 1}, func(t *testing.T, g *group) {
		var failing atomic.Bool
		g.join("a", shard.Config{Healthy: func(context.Context) error {
			if failing.Load() {
				return errors.New("disk failure")
			}
			return nil
		}})
		g.join("b", shard.Config{})
		router := g.router()
		g.expect(router, "a:2 b:2")
		failing.Store(true)
		g.expect(router, "b:4")
		if in := g.status().Instances[0]; in.State != "unhealthy" || in.Secondaries != 4 {
			t.Errorf("instance = %+v, want it unhealthy with the copies that have no replacement",
				in)
		}
		failing.Store(false)
		g.expect(router, "a:2 b:2")
	})
}

func TestJoinRejectsInvalidOrMismatchedSpec(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 4, Secondaries: 1}, func(t *testing.T, g *group) {
		g.join("a", shard.Config{}).Close()
		node := g.node("b")
		defer node.Leave()
		for spec, want := range map[shard.Spec]error{
			{Shards: 8, Secondaries: 1}: shard.ErrMismatch, {Shards: 4}: shard.ErrMismatch,
			{}: tiers.ErrBadArguments, {Shards: 4, Secondaries: 9}: tiers.ErrBadArguments,
		} {
			_, err := shard.Join(t.Context(), node, path, shard.Config{Spec: spec})
			if !errors.Is(err, want) {
				t.Errorf("Join with %+v = %v, want %v", spec, err, want)
			}
		}
	})
}

func TestJoinRejectsInvalidAddr(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 1}, func(t *testing.T, g *group) {
		node := g.node("a")
		defer node.Leave()
		for want, addrs := range map[error][]string{
			nil: {"", "db-1.example.com:80", "10.0.0.5:9090", "[fe80::1%eth0]:1", "[::1]:1"},
			tiers.ErrBadArguments: {"http://a:1", "http://a", ":9090", "a", "a:", "a:0", "a:65536",
				"a:1/x", "0.0.0.0:1", "[::]:1", " a:1", "u@a:1", "[fe80::1%a;\nb]:1"},
		} {
			for _, addr := range addrs {
				in, err := shard.Join(t.Context(), node, path, shard.Config{Spec: g.spec, Addr: addr})
				if !errors.Is(err, want) {
					t.Errorf("Join with %q = %v, want %v", addr, err, want)
				}
				if err == nil {
					in.Close()
				}
			}
		}
	})
}

func TestJoinRejectsEventualRoute(t *testing.T) {
	contract := memtier.Full
	contract.Tier, contract.Linearizable, contract.ReplicatedZxids = "eventual", false, false
	clustertest.Run(t, memtier.Options{Contract: contract}, func(t *testing.T, c *clustertest.Cluster) {
		node := c.NewNode()
		defer node.Leave()
		_, err := shard.Join(t.Context(), node, path, shard.Config{Spec: shard.Spec{Shards: 1}})
		if !errors.Is(err, tiers.ErrContract) {
			t.Errorf("Join on an eventual route = %v, want ErrContract", err)
		}
	})
}

func TestPrimariesFollowWeightsAndMoveOnlyToNewcomer(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 12}, func(t *testing.T, g *group) {
		a, router := g.join("a", shard.Config{}), g.router()
		g.expect(router, "a:12")
		g.join("b", shard.Config{Weight: 2})
		g.expect(router, "a:4 b:8")
		before := g.status().Routes
		g.join("c", shard.Config{})
		g.expect(router, "a:3 b:6 c:3")
		for n, old := range before {
			if now := router.Shard(n); now.Token != old.Token && now.Primary.Name != "c" {
				t.Errorf("route changed from %+v to %+v, want moves only to c", old, now)
			}
		}
		a.Close() // the coordinator
		g.expect(router, "b:8 c:4")
		g.nodes["c"].Leave() // c rejoins with a new session
		g.expect(router, "b:8 c:4")
	})
}

func TestHangingHealthCheckFailsOncePerInterval(t *testing.T) {
	withGroup(t, shard.Spec{Shards: 2}, func(t *testing.T, g *group) {
		var hangs atomic.Int32 // the number of further calls that hang
		g.join("a", shard.Config{Healthy: func(ctx context.Context) error {
			if hangs.Add(-1) >= 0 {
				<-ctx.Done()
				time.Sleep(time.Millisecond)
			}
			return ctx.Err()
		}})
		g.join("b", shard.Config{})
		router := g.router()
		g.expect(router, "a:1 b:1")
		before := []int64{router.Shard(0).Token, router.Shard(1).Token}

		hangs.Store(2) // one fewer than makes the instance unhealthy
		g.expect(router, "a:1 b:1")
		if now := []int64{router.Shard(0).Token, router.Shard(1).Token}; !slices.Equal(now, before) {
			t.Errorf("tokens after two timeouts = %v, want %v", now, before)
		}
		hangs.Store(100)
		g.expect(router, "b:2")
		hangs.Store(0)
		clustertest.Advance(5 * time.Second)
		g.expect(router, "a:1 b:1")
	})
}
