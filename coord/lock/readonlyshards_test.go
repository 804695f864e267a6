package lock_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestShardGroupOnReadonlyRouteIncludesLaggingInstance(t *testing.T) {
	withLaggingClient(t, 0, func(c laggingClients) {
		var primaries [4]atomic.Int32
		cfg := shard.Config{Spec: shard.Spec{Shards: len(primaries)}, Addr: "a:1"}
		cfg.Primary = func(ctx context.Context, n int, _ int64, ready func()) {
			if primaries[n].Add(1) > 1 {
				c.Errorf("shard %d has two primaries", n)
			}
			defer primaries[n].Add(-1)
			ready()
			<-ctx.Done()
			time.Sleep(100 * time.Millisecond) // the successor must wait for the return
		}
		first, err := shard.Join(c.ctx, c.current, path, cfg)
		c.check(nil, err)
		defer first.Close()
		c.check(shard.Inspect(c.ctx, c.client, path))
		cfg.Addr = "b:1"
		second, err := shard.Join(c.ctx, c.client, path, cfg)
		c.check(nil, err)
		defer second.Close()
		polltest.Until(c.T, "an even assignment", 100*time.Millisecond, 30*time.Second, func() bool {
			s, err := shard.Inspect(c.ctx, c.client, path)
			return err == nil && len(s.Moves) == 0 && len(s.Instances) == 2 &&
				s.Instances[0].Primaries == 2 && s.Instances[1].Primaries == 2
		})
	})
}
