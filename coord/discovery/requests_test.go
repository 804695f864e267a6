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

// counting counts what a tier is asked for.
type counting struct {
	tiers.Tier
	reads, follows, txns atomic.Int64
}

func (c *counting) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	c.reads.Add(1)
	return c.Tier.Read(ctx, q)
}

func (c *counting) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	c.follows.Add(1)
	return c.Tier.Follow(ctx, q, after)
}

func (c *counting) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	c.txns.Add(1)
	return c.Tier.Submit(ctx, txn)
}

// Each request of an agent is a message there and back: a registration waits for one alone, beside
// which the watch begins, and so does a change.
func TestFewRequests(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		tier := &counting{Tier: c.Sessions.Tier()}
		m := c.memberWith(tier)
		defer m.Leave()
		asked := func() string {
			synctest.Wait()
			return fmt.Sprintf("%d txns, %d watches, %d reads", tier.txns.Swap(0),
				tier.follows.Swap(0), tier.reads.Swap(0))
		}
		first := m.register(t, discovery.Instance{Addr: "a:1"}) // also makes the service
		defer unregister(t, first)
		asked()
		r := m.register(t, discovery.Instance{Addr: "b:1"})
		defer unregister(t, r)
		if got := asked(); got != "1 txns, 1 watches, 0 reads" {
			t.Errorf("a registration takes %s", got)
		}
		if err := r.Update(t.Context(), func(i *discovery.Instance) { i.Weight = 2 }); err != nil {
			t.Error(err)
		}
		if got := asked(); got != "1 txns, 0 watches, 0 reads" {
			t.Errorf("a change takes %s", got)
		}
		// What others do is looked at before the next change.
		mark := discovery.Mark(t.Context(), m, service, "b:1", discovery.Draining, "ops", "a disk")
		if mark != nil {
			t.Error(mark)
		}
		synctest.Wait()
		if err := r.Update(t.Context(), func(i *discovery.Instance) { i.Weight = 3 }); err != nil {
			t.Error(err)
		}
		if i, err := discovery.Get(t.Context(), m, service, "b:1"); err != nil || i.Weight != 3 ||
			i.State != discovery.Draining || i.Why != "a disk" {
			t.Errorf("after a mark and a change: %+v, %v", i, err)
		}
	})
}
