package zkcompat_test

import (
	"context"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// rejectingTier answers writes with the given result, and delays a read of /slow until /last is
// read.
type rejectingTier struct {
	*memtier.Tier
	write, slow *tiers.Pending
	ordered     chan bool // whether the read of /last followed the read of /slow
}

func (r *rejectingTier) Submit(context.Context, tiers.Txn) *tiers.Pending { return r.write }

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

// A member rejects a write immediately. Through an agent, the rejection arrives later.
func TestRejectedWriteKeepsSurroundingReadsInOrder(t *testing.T) {
	t.Parallel()
	for _, immediate := range []bool{true, false} {
		tier := &rejectingTier{
			memtier.New(memtier.Options{}), new(tiers.Pending), new(tiers.Pending), make(chan bool, 1),
		}
		t.Cleanup(tier.Close)
		if immediate {
			tier.write.Complete(tiers.Receipt{}, tiers.ErrBadArguments)
		}
		c := newTestServerWithTier(t, tier.Tier, tier).connect()
		slow, write := c.sendOp(get("/slow", false)), c.sendOp(set("/", ""))
		c.sendWithXid(jute.XidPing, jute.OpPing, nil)
		c.expectReply(jute.XidPing, jute.CodeOK)
		tier.write.Complete(tiers.Receipt{}, tiers.ErrBadArguments)
		last := c.sendOp(get("/last", false))
		if !<-tier.ordered {
			t.Errorf("immediate %t: the last read was not ordered after the read in flight", immediate)
		}
		c.expectReply(slow, jute.CodeNoNode)
		c.expectReply(write, jute.CodeBadArguments)
		c.expectReply(last, jute.CodeNoNode)
	}
}
