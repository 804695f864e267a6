package discovery_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

// countingTier counts requests by kind.
type countingTier struct {
	tiers.Tier
	reads, follows, txns atomic.Int64
}

func (c *countingTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	c.reads.Add(1)
	return c.Tier.Read(ctx, q)
}

func (c *countingTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	c.follows.Add(1)
	return c.Tier.Follow(ctx, q, after)
}

func (c *countingTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	c.txns.Add(1)
	return c.Tier.Submit(ctx, txn)
}

// The number of requests matters on agents, where each one is a round trip.
func TestRegisterAndUpdateNeedOneTransaction(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		tier := &countingTier{Tier: c.Sessions.Tier()}
		m := c.memberWith(tier)
		defer m.Leave()
		takeCounts := func() string {
			synctest.Wait()
			return fmt.Sprintf("%d txns, %d watches, %d reads", tier.txns.Swap(0),
				tier.follows.Swap(0), tier.reads.Swap(0))
		}
		first := m.register(t, discovery.Instance{Addr: "a:1"}) // also creates the service
		defer unregister(t, first)
		takeCounts()
		r := m.register(t, discovery.Instance{Addr: "b:1"})
		defer unregister(t, r)
		if got := takeCounts(); got != "1 txns, 1 watches, 0 reads" {
			t.Errorf("Register() sent %s, want 1 txn and 1 watch", got)
		}
		if !tier.Contract(service).Conditional {
			// Unlike the eventual tier, this one accepts no version. The first update finds out.
			setWeight(t, r, 4)
			takeCounts()
		}
		if err := r.Update(t.Context(), func(i *discovery.Instance) { i.Weight = 2 }); err != nil {
			t.Error(err)
		}
		if got := takeCounts(); got != "1 txns, 0 watches, 0 reads" {
			t.Errorf("Update() sent %s, want only 1 txn", got)
		}
		// An update preserves a concurrent change by another client.
		err := discovery.Mark(t.Context(), m, service, "b:1", discovery.Draining, "ops", "a disk")
		if err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if err := r.Update(t.Context(), func(i *discovery.Instance) { i.Weight = 3 }); err != nil {
			t.Error(err)
		}
		if i, err := discovery.Get(t.Context(), m, service, "b:1"); err != nil || i.Weight != 3 ||
			i.State != discovery.Draining || i.Why != "a disk" {
			t.Errorf("instance after Mark and Update = %+v, %v, want weight 3 and the drain",
				i, err)
		}
	})
}
