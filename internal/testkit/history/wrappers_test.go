package history

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

// A type that wraps a tier must not hide the tier's optional interfaces, such as tiers.Feeder.
func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "Client",
		Wrap: func(inner tiers.Tier) tiers.Tier { return New().Client("client", "member", inner) },
	})
}
