package main

import (
	"testing"

	"github.com/strata-coord/strata/internal/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestServerWrappers(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type:      "redactTier",
		Wrap:      func(inner tiers.Tier) tiers.Tier { return onlyDoor{inner} },
		HidesFeed: "a feed would reveal the member addresses that reads redact",
	}, wrappertest.Wrapper{
		Type: "ownTier",
		Wrap: func(inner tiers.Tier) tiers.Tier { return ownTier{inner, new(ownWatches)} },
	}, wrappertest.Wrapper{
		Type: "offlineGuardTier",
		Wrap: func(inner tiers.Tier) tiers.Tier { return visited{inner, new(visitors)} },
	})
}

func TestHTTPWrappers(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "attributedTier",
		Wrap: func(inner tiers.Tier) tiers.Tier { return signed{inner, tiers.Tag("operator")} },
	}, wrappertest.Wrapper{
		Type:          "treeSnapshot",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return &picture{Tier: inner} },
		HidesFeed:     "it is an immutable snapshot",
		HidesUncopied: "it is an immutable snapshot",
	})
}

func TestCLIWrappers(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "ownerTier",
		Wrap: func(inner tiers.Tier) tiers.Tier {
			return &ownerTier{inner, "/probe", []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Anyone}}}
		},
	})
}
