package tiers_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// Relay wraps the future (Pending) of a request. The wrapper must keep the write's ID and its
// position in the tier's request order.
func TestRelayedPendingKeepsOrderPositionAndWriteID(t *testing.T) {
	in := tiers.NewPending(tiers.WriteID{Member: 1, Incarnation: 2, Number: 3})
	at := tiers.Place{Order: t, Number: 7}
	in.SetPlace(at)
	p := tiers.Relay(tiers.Relay(in))
	if p.Place() != at || p.Write() != in.Write() || p.Below() != p || p.Answered() {
		t.Errorf("relayed Place() = %+v, Write() = %v; want those of the original, still pending",
			p.Place(), p.Write())
	}
	plain := new(tiers.Pending)
	if p = tiers.Relay(tiers.Relay(plain)); p.Below() != plain || plain.Below() != plain {
		t.Error("Below() of nested relays is not the original Pending without a Place")
	}
	if p = nil; p.Below() != nil {
		t.Error("Below() of nil is not nil")
	}
}

// placelessTier identifies its Pendings by pointer and gives them no Place, as a custom tier
// written for release 0.1.0 may.
type placelessTier struct {
	*memtier.Tier
	issued map[*tiers.Pending]*tiers.Pending
}

func (a *placelessTier) wrap(in *tiers.Pending) *tiers.Pending {
	p := new(tiers.Pending)
	a.issued[p] = in
	in.Then(func(r tiers.Receipt, err error) { p.Complete(r, err) })
	return p
}

func (a *placelessTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	return a.wrap(a.Tier.Submit(ctx, txn))
}

func (a *placelessTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	in := a.issued[after]
	if after != nil && in == nil {
		return tiers.Completed(tiers.Receipt{},
			fmt.Errorf("read of %s follows a Pending of another tier",
				q.Path))
	}
	return a.wrap(a.Tier.Follow(ctx, q, in))
}

// The tier records no position (Place) in its futures, so it can order a read only after a future
// that it created. The router must pass it those, even after amending a read's result, and must not
// block on a response.
func TestRouterOrdersReadsOnTierWithoutPlaces(t *testing.T) {
	tier := &placelessTier{memtier.New(memtier.Options{}), make(map[*tiers.Pending]*tiers.Pending)}
	other := memtier.New(memtier.Options{})
	defer tier.Close()
	defer other.Close()
	r, err := tiers.NewRouter(tier, tiers.Route{Prefix: "/other", Tier: other})
	if err != nil {
		t.Fatal(err)
	}
	release := tier.Hold()
	last := r.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{create("/x", "0")}})
	var reads []*tiers.Pending
	for i := range 5 {
		// The router adds the mount point to the view of "/".
		for _, path := range []string{"/x", "/", "/x"} {
			last = r.Follow(t.Context(), data(path), last)
		}
		reads = append(reads, last)
		last = r.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{set("/x", fmt.Sprint(i+1))}})
	}
	release()
	for i, p := range reads {
		if rec, err := p.Wait(t.Context()); err != nil || string(rec.View.Data) != fmt.Sprint(i) {
			t.Errorf("read %d = %q, %v; want the preceding write", i, rec.View.Data, err)
		}
	}
}
