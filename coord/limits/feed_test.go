package limits_test

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/recipe/throttle"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestOpeningChangeFeedCountsTowardReadLimit(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tree, g := memtier.New(memtier.Options{}), gate.New()
		defer tree.Close()
		if err := g.Set([]limits.Limit{{Path: "/a", Op: gate.ReadOps, Rate: 1}}); err != nil {
			t.Fatal(err)
		}
		limited := throttle.Over(tree, g, netip.MustParseAddr("10.0.0.1"), "")
		open := func(path string) error {
			feed, err := tiers.FeedOf(limited, tiers.FeedQuery{Path: path})
			if err == nil {
				feed.Close()
			}
			return err
		}
		if err := open("/a"); err != nil {
			t.Fatalf("first feed: %v", err)
		}
		var throttled *tiers.LimitedError
		if err := open("/a"); !errors.As(err, &throttled) {
			t.Errorf("second feed: got %v, want a LimitedError", err)
		}
		if err := open("/b"); err != nil {
			t.Errorf("feed of a path without a limit: %v", err)
		}
	})
}
