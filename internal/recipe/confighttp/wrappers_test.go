package confighttp

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type:          "creatorTier",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return creatorTier{Tier: inner} },
		HidesFeed:     "it serves a single write",
		HidesUncopied: "no cache serves the read that decides that write",
	})
}
