package catalog

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

// Each type that wraps a tiers.Tier must forward its optional interfaces, or declare why it does
// not.
func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "public",
		Wrap: func(inner tiers.Tier) tiers.Tier { return public{inner} },
	})
}
