package throttle

import (
	"net/netip"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
)

// Each type that wraps a tiers.Tier must forward its optional interfaces, or declare why it does
// not.
func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type:          "limitedTier",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return Over(inner, new(gate.Gate), netip.Addr{}, "") },
		HidesUncopied: "a second view would overtake the throttled transactions of the first",
	})
}
