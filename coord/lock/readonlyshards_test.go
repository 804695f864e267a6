package lock_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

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
