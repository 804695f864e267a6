package server

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/tiers"
)

// The parents are on a strong, a readonly and an eventual route. The agents have cached the last
// two when other trees are mounted below them, and their feeds have only the stored Stats.
func TestChildCountEqualsListingWhenRoutesHideZnodes(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s := newSimulation(t, sessionorder.Scenario{
			Members: 1, Relays: 1, Agents: 1, Mirror: []string{"/config", "/services"},
		})
		change := coord.RouteChange{Hide: true}
		mountedTier := map[string]string{
			"/app": coord.TierEventual, "/config": coord.TierEventual, "/services": coord.TierStrong,
		}
		for parent, tier := range mountedTier {
			s.put(t, 0, parent+"/hiding", "")
			s.put(t, 0, parent+"/stored", "")
			change.Set = append(change.Set, coord.Route{Prefix: parent + "/hiding", Tier: tier},
				coord.Route{Prefix: parent + "/plain", Tier: tier})
		}
		<-time.After(5 * time.Second)
		s.changeRoutes(t, change)

		for node, tier := range map[string]tiers.Tier{
			"member": s.Node(0).Tier(), "relay": s.Agent(1).Tier(), "agent": s.Agent(2).Tier(),
		} {
			for parent := range mountedTier {
				checkChildCount(t, node, tier, parent, []string{"hiding", "plain", "stored"})
			}
		}
	})
}

// checkChildCount checks the listing of path, and the Stats that reads and a write return for it.
func checkChildCount(t *testing.T, node string, tier tiers.Tier, path string, want []string) {
	t.Helper()
	for name, kind := range map[string]tiers.Want{
		"exists": tiers.WantStat, "getData": tiers.WantData, "getChildren": tiers.WantChildren,
		"getACL": tiers.WantACL, "getAllChildrenNumber": tiers.WantDescendants,
	} {
		v, err := tier.Read(t.Context(), tiers.Query{Path: path, Want: kind})
		if err != nil || int(v.Stat.NumChildren) != len(want) {
			t.Errorf("%s: %s %s: NumChildren = %d, %v, want %d",
				node, name, path, v.Stat.NumChildren, err, len(want))
		}
		if kind == tiers.WantChildren && !slices.Equal(v.Children, want) {
			t.Errorf("%s: children of %s = %q, want %q", node, path, v.Children, want)
		}
	}
	set := tiers.Op{Kind: tiers.OpSetData, Path: path, Version: tiers.AnyVersion}
	receipt, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{set}})
	if err != nil {
		t.Fatalf("%s: setData %s: %v", node, path, err)
	}
	if got := receipt.Results[0].Stat.NumChildren; int(got) != len(want) {
		t.Errorf("%s: setData %s: NumChildren = %d, want %d", node, path, got, len(want))
	}
}
