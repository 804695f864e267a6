//go:build integration || long

package routing_test

import (
	"fmt"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// forNewClusters calls test with a member of a cluster that has just become ready.
func forNewClusters(t *testing.T, configure func(*coord.Config), test func(*testing.T, *coord.Node)) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " members"), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := seeded.NewCluster(t, size,
					coordtest.Configure(func(_ int, cfg *coord.Config) { configure(cfg) }))
				test(t, c.Node(size-1))
			})
		})
	}
}

func TestNewClusterAcceptsRouteChange(t *testing.T) {
	forNewClusters(t, func(*coord.Config) {}, func(t *testing.T, n *coord.Node) {
		route := coord.Route{Prefix: "/presence", Tier: coord.TierEventual}
		changeRoutes(t, n, coord.RouteChange{Set: []coord.Route{route}})
		if got := n.Tier().Contract(route.Prefix).Tier; got != route.Tier {
			t.Errorf("tier of %s = %s, want %s", route.Prefix, got, route.Tier)
		}
	})
}

func TestNewClusterInheritsACLsOnceReady(t *testing.T) {
	configure := func(cfg *coord.Config) { cfg.InitialACLInherit = true }
	forNewClusters(t, configure, func(t *testing.T, n *coord.Node) {
		if !n.InheritsACLs() {
			t.Error("InheritsACLs() = false on a ready member, want true")
		}
	})
}

func TestNewClusterServesStrongRouteBelowEventualRoute(t *testing.T) {
	configure := func(cfg *coord.Config) {
		cfg.Routes = append(coord.DefaultRoutes(),
			coord.Route{Prefix: "/services/app", Tier: coord.TierStrong})
	}
	forNewClusters(t, configure, func(t *testing.T, n *coord.Node) {
		do(t, n.Tier(), 0, create("/services/app", tiers.Persistent))
	})
}
