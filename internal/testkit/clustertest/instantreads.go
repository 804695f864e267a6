package clustertest

import (
	"context"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// InstantReads returns the number of the application's reads that have succeeded without any time
// passing. On fake time and links with a delay, those are the reads that needed no other node.
func (m *Machine) InstantReads() int64 { return m.instantReads.Load() }

func (t *lossyTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	start := time.Now()
	v, err := t.Tier.Read(ctx, q)
	if err == nil && time.Since(start) == 0 {
		t.machine.instantReads.Add(1)
	}
	return v, err
}

func (t *lossyTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	p := t.Tier.Follow(ctx, q, after.Below())
	if _, err, done := p.Result(); done && err == nil {
		t.machine.instantReads.Add(1)
	}
	return p
}
