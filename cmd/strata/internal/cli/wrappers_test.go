package cli

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "ownerTier",
		Wrap: func(inner tiers.Tier) tiers.Tier {
			return &ownerTier{inner, "/probe", []tiers.ACL{{Perms: tiers.PermAll,
				Who: tiers.Anyone}}}
		},
	})
}
