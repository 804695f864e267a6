package lock_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestShardsOnReadonlyRouteHaveOneOwnerWithLaggingMember(t *testing.T) {
	withLaggingClient(t, 0, func(c laggingClients) {
		const count = 4
		var owners [count]atomic.Int32
		var owned [2]atomic.Int32
		var members sync.WaitGroup
		defer members.Wait()
		ctx, stop := context.WithCancel(c.ctx)
		defer stop()
		for i, client := range []strata.Client{c.current, c.client} {
			own := func(ctx context.Context, shard int, _ int64) {
				if owners[shard].Add(1) > 1 {
					c.Errorf("shard %d has two owners", shard)
				}
				owned[i].Add(1)
				<-ctx.Done()
				owned[i].Add(-1)
				owners[shard].Add(-1)
			}
			members.Go(func() {
				if err := lock.NewShards(client, path, count).Join(ctx, 1, own); err != nil {
					c.Errorf("Join = %v, want nil", err)
				}
			})
			polltest.Until(c.T, "an even assignment", 10*time.Millisecond, 20*time.Second, func() bool {
				return int(owned[i].Load()) == count/(i+1)
			})
			c.check(lock.NewShards(c.client, path, count).Owner(ctx, 0))
		}
	})
}

func TestShardGroupOnReadonlyRouteIncludesLaggingInstance(t *testing.T) {
	withLaggingClient(t, 0, func(c laggingClients) {
		spec := shard.Spec{Shards: 4}
		first, err := shard.Join(c.ctx, c.current, path, shard.Config{Spec: spec, Addr: "a:1"})
		c.check(nil, err)
		defer first.Close()
		c.check(shard.Inspect(c.ctx, c.client, path))
		second, err := shard.Join(c.ctx, c.client, path, shard.Config{Spec: spec, Addr: "b:1"})
		c.check(nil, err)
		defer second.Close()
		polltest.Until(c.T, "an even assignment", 100*time.Millisecond, 30*time.Second, func() bool {
			s, err := shard.Inspect(c.ctx, c.client, path)
			return err == nil && len(s.Moves) == 0 && len(s.Instances) == 2 &&
				s.Instances[0].Primaries == 2 && s.Instances[1].Primaries == 2
		})
	})
}
