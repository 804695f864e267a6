package httpapi

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type:          "treeSnapshot",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return &treeSnapshot{Tier: inner} },
		HidesFeed:     "it is an immutable snapshot",
		HidesUncopied: "it is an immutable snapshot",
	})
}
