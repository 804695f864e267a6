package sessions

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

// Each type that wraps a tiers.Tier must forward its optional interfaces, or declare why it does
// not.
func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type:          "Tier",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return &Tier{Tier: inner} },
		HidesFeed:     "it wraps only a member's router, which has no feeds",
		HidesUncopied: "it wraps only a member's router, which has no cache",
	})
}
