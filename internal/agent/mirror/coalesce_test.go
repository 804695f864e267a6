package mirror

import (
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// A read can find the cache of a whole route just before that is dropped for being too large.
func TestPathIsCachedWhenRouteIsDroppedConcurrently(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		contract := memtier.Full
		contract.Tier, contract.Linearizable = "readonly", false
		tree := memtier.New(memtier.Options{Contract: contract})
		defer tree.Close()
		tier := Over(&fakeUpstream{Tier: tree, tree: tree}, Options{})
		defer tier.Close()
		route := newCopy(tier.mirror, "/")
		route.coalesced = true
		tier.mirror.refuse(route)
		tier.noteWanted(route, "/a")
		if tier.mirror.find("/a") == nil {
			t.Error("the path is not cached")
		}
	})
}
