package data

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestSessionTierForwardsCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type:          "sessionTier",
		Wrap:          func(in tiers.Tier) tiers.Tier { return &sessionTier{Tier: in, alive: t.Context()} },
		HidesFeed:     "writes open no feed",
		HidesUncopied: "the reads of a write bypass the cache with Query.Fresh, or accept any state",
	})
}
