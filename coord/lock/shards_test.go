package lock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// ownershipLog records the owners of all shards, and a history that checks for overlapping grants.
type ownershipLog struct {
	rec *history.Recorder

	mu     sync.Mutex
	open   map[*holding]func() // guarded by mu
	grants int                 // guarded by mu
}

type holding struct {
	ctx    context.Context
	client string
	shard  int
}

func newOwnershipLog() *ownershipLog {
	return &ownershipLog{rec: history.New(), open: make(map[*holding]func())}
}

// own returns a callback for Join that keeps each shard until it is revoked or timeout elapses.
func (l *ownershipLog) own(
	client string, timeout func() time.Duration,
) func(context.Context, int, int64) {
	return func(ctx context.Context, shard int, token int64) {
		h := &holding{ctx, client, shard}
		l.mu.Lock()
		// First end the grants whose contexts are canceled, because their callbacks may not have
		// been scheduled since.
		for other, endGrant := range l.open {
			if other.ctx.Err() != nil {
				endGrant()
				delete(l.open, other)
			}
		}
		if ctx.Err() == nil {
			l.open[h] = l.rec.Grant(fmt.Sprint("shard ", shard), client, token)
			l.grants++
		}
		l.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(timeout()):
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if endGrant := l.open[h]; endGrant != nil {
			endGrant()
			delete(l.open, h)
		}
	}
}

func forever() time.Duration { return 1 << 60 }

// owned returns the current shards of each client.
func (l *ownershipLog) owned() map[string][]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make(map[string][]int)
	for h := range l.open {
		if h.ctx.Err() == nil {
			all[h.client] = append(all[h.client], h.shard)
		}
	}
	for _, shards := range all {
		slices.Sort(shards)
	}
	return all
}

// join runs Join in the background. leave cancels it and waits for it to return.
func (l *ownershipLog) join(t *testing.T, m *member, client string, count, weight int,
	timeout func() time.Duration, opts ...lock.Option) (leave func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := lock.NewShards(m, path, count, append(opts, lock.Identifier(client))...).Join(ctx,
			weight, l.own(client, timeout)); err != nil {
			t.Errorf("%s: Join = %v, want nil", client, err)
		}
	}()
	return func() { cancel(); <-done }
}

func shardQueues(count int) []string {
	dirs := []string{path + "/members", path + "/leader"}
	for i := range count {
		dirs = append(dirs, fmt.Sprint(path, "/shards/", i))
	}
	return dirs
}

func (c *cluster) expectNoShardZnodes(count int) {
	c.t.Helper()
	for _, dir := range shardQueues(count) {
		view, err := c.Read(c.t.Context(), tiers.Query{Path: dir, Want: tiers.WantChildren})
		if err != nil && !errors.Is(err, tiers.ErrNoNode) || len(view.Children) > 0 {
			c.t.Errorf("children of %s = %q, %v, want none", dir, view.Children, err)
		}
	}
}

func TestShardsRebalanceByWeight(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const count = 12
		l := newOwnershipLog()
		a, b, d := c.member(nil), c.member(nil), c.member(nil)
		defer a.Leave()
		defer b.Leave()
		defer d.Leave()
		settle := func(want map[string]int) map[string][]int {
			t.Helper()
			<-time.After(time.Minute)
			now := l.owned()
			got := make(map[string]int)
			for client, shards := range now {
				got[client] = len(shards)
			}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("shards: %v, want %v", now, want)
			}
			return now
		}
		leaveA := l.join(t, a, "a", count, 1, forever)
		settle(map[string]int{"a": 12})
		leaveB := l.join(t, b, "b", count, 2, forever)
		before := settle(map[string]int{"a": 4, "b": 8})
		leaveD := l.join(t, d, "d", count, 1, forever)
		now := settle(map[string]int{"a": 3, "b": 6, "d": 3})
		for client := range before {
			for _, shard := range now[client] {
				if !slices.Contains(before[client], shard) {
					t.Errorf("when d joined, %s got shard %d, want moves only to d", client, shard)
				}
			}
		}
		group := lock.NewShards(d, path, count)
		for client, shards := range now {
			for _, shard := range shards {
				owner, err := group.Owner(t.Context(), shard)
				if err != nil || string(owner.Data) != client {
					t.Errorf("Owner(%d) = %+v, %v, want %s", shard, owner, err, client)
				}
			}
		}
		leaveA() // the coordinator
		settle(map[string]int{"b": 8, "d": 4})
		d.Leave() // d loses its session and rejoins with a new one
		settle(map[string]int{"b": 8, "d": 4})
		leaveB()
		leaveD()
		if _, err := group.Owner(t.Context(), 0); !errors.Is(err, lock.ErrNoOwner) {
			t.Errorf("Owner when all have left = %v, want ErrNoOwner", err)
		}
		c.expectNoShardZnodes(count)
		if err := l.rec.Check(history.Options{}); err != nil {
			t.Error(err)
		}
	})
}

func TestShardMovesOnlyAfterCallbackReturns(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.member(nil), c.member(nil)
		defer a.Leave()
		defer b.Leave()
		var canceled, returned, began time.Time // the first two are set by a, the third by b
		var wg sync.WaitGroup
		defer wg.Wait()
		ctxA, cancelA := context.WithCancel(t.Context())
		wg.Go(func() {
			_ = lock.NewShards(a, path, 1).Join(ctxA, 1, func(ctx context.Context, _ int, _ int64) {
				<-ctx.Done()
				canceled = time.Now()
				<-time.After(time.Hour)
				returned = time.Now()
			})
		})
		ctxB, cancelB := context.WithCancel(t.Context())
		defer cancelB()
		<-time.After(time.Minute)
		began2 := make(chan struct{})
		wg.Go(func() {
			_ = lock.NewShards(b, path, 1).Join(ctxB, 1, func(ctx context.Context, _ int, _ int64) {
				began = time.Now()
				close(began2)
				<-ctx.Done()
			})
		})
		<-time.After(time.Minute)
		cancelA()
		<-began2
		if began.Before(returned) || returned.Sub(canceled) != time.Hour {
			t.Errorf("a was canceled at %v and returned at %v, and b started at %v; want b to start last",
				canceled, returned, began)
		}
	})
}

func TestOwnerReacquiresShardAfterZnodeDeletion(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		l := newOwnershipLog()
		leave := l.join(t, m, "a", 1, 1, forever)
		<-time.After(time.Minute)
		shards := lock.NewShards(m, path, 1)
		before, err := shards.Owner(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		c.remove(before.Path)
		<-time.After(time.Minute)
		after, err := shards.Owner(t.Context(), 0)
		if err != nil || after.Token <= before.Token || len(l.owned()["a"]) != 1 {
			t.Errorf("owner changed from %+v to %+v, %v with owned shards %v, want a with a higher token",
				before, after, err, l.owned())
		}
		leave()
		c.expectNoShardZnodes(1)
	})
}

func TestShardsRejectInvalidArgumentsAndEventualTier(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		nothing := func(context.Context, int, int64) {}
		for _, bad := range [][2]int{{0, 1}, {lock.MaxShards + 1, 1}, {1, -1},
			{1, lock.MaxWeight + 1}} {
			if err := lock.NewShards(m, path, bad[0]).Join(t.Context(),
				bad[1], nothing); !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("Join with count and weight %v = %v, want ErrBadArguments", bad, err)
			}
		}
		eventualNode, end := eventualMember()
		defer end()
		if err := lock.NewShards(eventualNode, path, 1).Join(t.Context(), 1, nothing); !errors.Is(err,
			tiers.ErrContract) {
			t.Errorf("Join on an eventual route = %v, want ErrContract", err)
		}
	})
}

// Responses are lost, sessions expire, members leave and rejoin, and callbacks return early. No
// shard has two owners, and tokens increase. After the faults, the assignment is complete, balanced
// and stable.
func TestShardsHaveAtMostOneOwnerUnderRandomFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "grants")
	const count = 7
	eachSeed(t, 9, func(t *testing.T, seed uint64) {
		keep := lock.KeepShards(time.Duration(seed%3) * 10 * time.Second)
		withCluster(t, func(t *testing.T, c *cluster) {
			l := newOwnershipLog()
			var wg sync.WaitGroup
			recovered := make(chan struct{})
			for i := range uint64(4) {
				m := c.partitionableMember()
				m.Backend = newLossy(m.Backend, seed, i)
				defer m.Leave()
				rng := rand.New(rand.NewPCG(seed, 100+i))
				pause := func(maxMillis int) { <-time.After(time.Duration(rng.IntN(maxMillis)) * time.Millisecond) }
				name := fmt.Sprint("m", i)
				wg.Go(func() {
					for range 8 {
						leave := l.join(t, m, name, count, 1,
							func() time.Duration { return rand.N(30 * time.Second) }, keep)
						for range 3 {
							m.renewals.setPartitioned(rng.IntN(3) == 0)
							pause(15_000)
						}
						leave()
					}
					m.renewals.setPartitioned(false)
					leave := l.join(t, m, name, count, 1, forever, keep)
					<-recovered
					leave()
				})
			}
			<-time.After(20 * time.Minute)
			before := l.owned()
			all := 0
			for name, shards := range before {
				if all += len(shards); len(shards) < 1 || len(shards) > 2 {
					longtest.Livenessf(t, "%s owns %v, want 1 or 2 shards", name, shards)
				}
			}
			if all != count {
				longtest.Livenessf(t, "after the faults, owned shards = %v, want all assigned", before)
			}
			<-time.After(5 * time.Minute)
			if now := l.owned(); fmt.Sprint(now) != fmt.Sprint(before) {
				longtest.Livenessf(t, "without faults, owned shards changed from %v to %v", before, now)
			}
			l.mu.Lock()
			checked.Add("grants", l.grants)
			if l.grants < 50 {
				longtest.Livenessf(t, "%d grants, want at least 50", l.grants)
			}
			l.mu.Unlock()
			close(recovered)
			wg.Wait()
			<-time.After(time.Minute)
			expectCleanup(t, c, shardQueues(count)...)
			if err := l.rec.Check(history.Options{}); err != nil {
				t.Error(err)
			}
		})
	})
}
