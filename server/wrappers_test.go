package server

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "ownTier",
		Wrap: func(inner tiers.Tier) tiers.Tier { return ownTier{inner, new(ownWatches)} },
	})
}
