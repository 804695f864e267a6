package config

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// Each type that wraps a tiers.Tier must forward its optional interfaces, or declare why it does
// not.
func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type:          "round",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return &round{Tier: inner} },
		HidesFeed:     "a feed would escape the snapshot validation of the round",
		HidesUncopied: "uncached reads would escape the snapshot validation of the round",
	}, wrappertest.Wrapper{
		Type:          "stagedTier",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return &stagedTier{Tier: inner} },
		HidesFeed:     "a feed would not show the staged value",
		HidesUncopied: "the staged value belongs to a single view",
	})
}

func TestRolloutOverlaysDoNotForwardScans(t *testing.T) {
	inner := memtier.New(memtier.Options{})
	defer inner.Close()
	for _, overlay := range []tiers.Tier{&round{Tier: inner}, &stagedTier{Tier: inner}} {
		if tiers.Scans(overlay, "/config") {
			t.Errorf("%T accepts scans, which would not show staged values", overlay)
		}
	}
}
