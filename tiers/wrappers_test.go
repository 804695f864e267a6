package tiers_test

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "identityTier",
		Wrap: func(inner tiers.Tier) tiers.Tier {
			return tiers.As(inner, tiers.Identity{Scheme: "digest", ID: "owner:hash"})
		},
		Routable: true,
	})
}
