package tiers_test

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

// A type that wraps a tier must not hide the tier's optional interfaces, such as tiers.Feeder.
func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "identityTier",
		Wrap: func(inner tiers.Tier) tiers.Tier {
			return tiers.As(inner, tiers.Identity{Scheme: "digest", ID: "owner:hash"})
		},
		Routable: true,
	})
}
