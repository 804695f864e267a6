package tiertest_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// singleMember returns a Harness.New for one in-memory tier, optionally with a session table.
func singleMember(o memtier.Options, withSessions bool) func(*testing.T, int) *tiertest.Cluster {
	return func(t *testing.T, _ int) *tiertest.Cluster {
		tier := memtier.New(o)
		t.Cleanup(tier.Close)
		return clusterOf(t, tier, withSessions)
	}
}

func clusterOf(t *testing.T, tier tiers.Tier, withSessions bool) *tiertest.Cluster {
	m := tiertest.Member{Tier: tier}
	if withSessions {
		s := memtier.NewSessions(tier, time.Millisecond, time.Hour)
		t.Cleanup(s.Stop)
		m = tiertest.Member{Tier: s.Tier(), Sessions: s}
	}
	return &tiertest.Cluster{Members: []tiertest.Member{m}}
}

// minimalContract resembles the contract of the eventual tier.
var minimalContract = tiers.Contract{Tier: "small", Ephemeral: true, MinorityWritable: true}

func TestMemtierConformsToTierContract(t *testing.T) {
	tiertest.Run(t, tiertest.Harness{
		New: singleMember(memtier.Options{Histories: 10}, false), Bubble: faketime.Test,
		Histories: true,
	})
}

func TestMemtierWithSessionTableConformsToTierContract(t *testing.T) {
	tiertest.Run(t, tiertest.Harness{New: singleMember(memtier.Options{}, true), Bubble: faketime.Test})
}

func TestConformanceSuitePassesWithMinimalContract(t *testing.T) {
	o := memtier.Options{Contract: minimalContract, Mounts: []string{"/services"}}
	for name, withSessions := range map[string]bool{"Ops": false, "Sessions": true} {
		t.Run(name, func(t *testing.T) {
			tiertest.Run(t, tiertest.Harness{New: singleMember(o, withSessions), Base: "/services",
				Bubble: faketime.Test})
		})
	}
}

// At each mount, the router satisfies the contract of the mounted tier.
func TestRouterConformance(t *testing.T) {
	routed := func(withSessions, rerouted bool) func(*testing.T, int) *tiertest.Cluster {
		return func(t *testing.T, _ int) *tiertest.Cluster {
			root := memtier.New(memtier.Options{})
			services := memtier.New(memtier.Options{Contract: minimalContract,
				Mounts: []string{"/services"}})
			nested := memtier.New(memtier.Options{Mounts: []string{"/services/strict"}})
			for _, m := range []*memtier.Tier{root, services, nested} {
				t.Cleanup(m.Close)
			}
			routes := []tiers.Route{{Prefix: "/services", Tier: services},
				{Prefix: "/services/strict", Tier: nested}}
			r, err := tiers.NewRouter(root, routes...)
			if rerouted {
				if r, err = tiers.NewRouter(nested,
					tiers.Route{Prefix: "/conformance", Tier: services}); err == nil {
					err = r.Reroute(root, routes...)
				}
			}
			if err != nil {
				t.Fatal(err)
			}
			return clusterOf(t, r, withSessions)
		}
	}
	for name, base := range map[string]string{"Root": "/", "Services": "/services",
		"Nested": "/services/strict"} {
		t.Run(name, func(t *testing.T) {
			tiertest.Run(t, tiertest.Harness{New: routed(false, false), Base: base,
				Bubble: faketime.Test})
		})
		t.Run(name+"Rerouted", func(t *testing.T) {
			tiertest.Run(t, tiertest.Harness{New: routed(false, true), Base: base,
				Bubble: faketime.Test})
		})
		t.Run(name+"WithSessions", func(t *testing.T) {
			tiertest.Run(t, tiertest.Harness{New: routed(true, false), Base: base,
				Bubble: faketime.Test})
		})
	}
}
