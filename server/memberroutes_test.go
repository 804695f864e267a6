package server

import (
	"testing"

	"github.com/strata-coord/strata/coord"
)

func TestAllNeedQuorumOnlyWithStrongRoutes(t *testing.T) {
	strong := []coord.Route{
		{Prefix: "/", Tier: coord.TierStrong}, {Prefix: "/locks", Tier: coord.TierStrong},
	}
	for want, routes := range map[bool][]coord.Route{true: strong, false: coord.DefaultRoutes()} {
		if got := allNeedQuorum(routes); got != want {
			t.Errorf("allNeedQuorum(%v) = %v, want %v", routes, got, want)
		}
	}
}
