package savedreads

import (
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/readonly"
)

// Replica is a member of the strong tier.
type Replica interface {
	readonly.Replica
	tiers.Tier
}

// ReadonlyOver returns a readonly tier for the tests of package strong, which may not import
// another built-in tier.
func ReadonlyOver(r Replica) tiers.Tier { return readonly.New(r, r, readonly.Options{}) }
