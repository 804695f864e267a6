package zkcompat_test

import (
	"context"
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// rejectingTier rejects writes immediately, and delays a read of /slow until /last is read.
type rejectingTier struct {
	*memtier.Tier
	slow    *tiers.Pending
	ordered chan bool // whether the read of /last followed the read of /slow
}

func (r *rejectingTier) Submit(context.Context, tiers.Txn) *tiers.Pending {
	return tiers.Completed(tiers.Receipt{}, tiers.ErrBadArguments)
}

func (r *rejectingTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	switch q.Path {
	case "/slow":
		return r.slow
	case "/last":
		r.ordered <- after == r.slow
		r.slow.Complete(tiers.Receipt{}, tiers.ErrNoNode)
	}
	return r.Tier.Follow(ctx, q, after)
}

func TestReadFollowsRequestBeforeRejectedWrite(t *testing.T) {
	tier := &rejectingTier{memtier.New(memtier.Options{}), new(tiers.Pending), make(chan bool, 1)}
	t.Cleanup(tier.Close)
	c := newWorldOver(t, tier.Tier, tier).connect()
	slow, write, last := c.node(get("/slow", false)), c.node(set("/", "")), c.node(get("/last", false))
	if !<-tier.ordered {
		t.Error("the last read was not ordered after the read in flight")
	}
	c.want(slow, jute.CodeNoNode)
	c.want(write, jute.CodeBadArguments)
	c.want(last, jute.CodeNoNode)
}
