package coord

import (
	"testing"

	"github.com/strata-coord/strata/internal/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type:          "validatingTier",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return &validatingTier{Tier: inner} },
		HidesFeed:     "it wraps only a member's router, which has no feeds",
		HidesUncopied: "it wraps only a member's router, which has no cache",
	}, wrappertest.Wrapper{
		Type: "feedingTier",
		Wrap: func(inner tiers.Tier) tiers.Tier {
			return &feedingTier{inner, func(q tiers.FeedQuery) (tiers.Feed, error) {
				return tiers.FeedOf(inner, q)
			}}
		},
		HidesUncopied: "it wraps only a member's router, which has no cache",
	}, wrappertest.Wrapper{
		Type:          "customTier",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return &customTier{Tier: inner} },
		Routable:      true,
		HidesFeed:     "agents would cache a tree whose zxids differ between members",
		HidesUncopied: "the router identifies a tree by one Tier value",
	})
}
