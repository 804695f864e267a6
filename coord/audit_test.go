package coord

import (
	"context"
	"testing"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

// completingTier completes every transaction without allocating.
type completingTier struct {
	tiers.Tier
	result *tiers.Pending
}

func (c completingTier) Submit(context.Context, tiers.Txn) *tiers.Pending { return c.result }

func TestAuditingTierIsTransparentToOrdinaryRequests(t *testing.T) {
	m := openNode(t, Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"}).member()
	over := func(inner tiers.Tier) *auditingTier {
		v := m.newValidatingTier(&sessions.Tier{Tier: inner})
		v.Feeder = feederOf{inner}
		return &auditingTier{validatingTier: v, log: m.audit}
	}
	wrappertest.Check(t, wrappertest.Wrapper{
		Type:          "auditingTier",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return over(inner) },
		HidesUncopied: "it wraps only a member's router, which has no cache",
	})

	audited := over(completingTier{m.tier, tiers.Completed(tiers.Receipt{}, nil)})
	ctx, txn := t.Context(), tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: "/a"}}}
	allocations := func(tier tiers.Tier) float64 {
		// The result is rounded down, which hides the allocations of the member's goroutines.
		return testing.AllocsPerRun(100_000, func() { tier.Submit(ctx, txn) })
	}
	if got, want := allocations(audited), allocations(audited.validatingTier); got != want {
		t.Errorf("allocations per write = %v, want %v as without auditing", got, want)
	}
}
