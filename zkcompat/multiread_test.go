package zkcompat_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// racingTier commits a transaction to /a and /b after each read that it starts.
type racingTier struct {
	*memtier.Tier
	racing atomic.Bool
}

func (r *racingTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	p := r.Tier.Follow(ctx, q, after)
	if r.racing.Load() {
		r.Submit(ctx, tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetData, Path: "/a", Version: tiers.AnyVersion},
			{Kind: tiers.OpSetData, Path: "/b", Version: tiers.AnyVersion},
		}})
	}
	return p
}

func TestMultiReadShowsOneState(t *testing.T) {
	t.Parallel()
	tier := &racingTier{Tier: memtier.New(memtier.Options{})}
	t.Cleanup(tier.Close)
	c := newTestServerWithTier(t, tier.Tier, tier).connect()
	c.do(create("/a", ""), jute.CodeOK)
	c.do(create("/b", ""), jute.CodeOK)
	tier.racing.Store(true)
	ops := []jute.NodeOp{get("/a", false), get("/b", false)}
	r := c.expectReply(c.send(jute.OpMultiRead, jute.AppendMulti(nil, ops)), jute.CodeOK)
	var versions [2]int32
	for i := range versions {
		var h jute.MultiHeader
		if err := h.Decode(r.Decoder); err != nil || h.Op != jute.OpGetData {
			t.Fatalf("part %d: header = %+v, %v; want getData", i, h, err)
		}
		r.Buffer()
		versions[i] = r.stat().Version
	}
	if versions[0] != versions[1] {
		t.Errorf("versions of /a and /b = %v, want equal versions", versions)
	}
}
