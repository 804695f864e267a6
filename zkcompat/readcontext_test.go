package zkcompat_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// clientCountingTier counts the pipelined reads that are marked with sideband.ForClient.
type clientCountingTier struct {
	*memtier.Tier
	forClient atomic.Int32
}

func (x *clientCountingTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	if sideband.IsForClient(ctx) {
		x.forClient.Add(1)
	}
	return x.Tier.Follow(ctx, q, after)
}

// Without the mark, an agent treats a read as one of its Go callers', which must not be older than
// the results of any other session. Its cache could then rarely serve ZooKeeper clients.
func TestEveryKindOfReadIsMarkedAsClientRequest(t *testing.T) {
	t.Parallel()
	tier := &clientCountingTier{Tier: memtier.New(memtier.Options{})}
	t.Cleanup(tier.Close)
	c := newTestServerWithTier(t, tier.Tier, tier).connect()
	c.do(create("/a", ""), jute.CodeOK)
	multi := jute.AppendMulti(nil, []jute.NodeOp{get("/a", false), list("/a", false)})
	for name, send := range map[string]func() int32{
		"getData":       func() int32 { return c.sendOp(get("/a", false)) },
		"implicit read": func() int32 { return c.sendOp(get("/zookeeper/config", false)) },
		"multiRead":     func() int32 { return c.send(jute.OpMultiRead, multi) },
	} {
		tier.forClient.Store(0)
		c.expectReply(send(), jute.CodeOK)
		if tier.forClient.Load() == 0 {
			t.Errorf("%s reached the tier without sideband.ForClient, want that mark", name)
		}
	}
}
