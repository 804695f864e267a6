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

func TestReadLimitAppliesToEachPathOfMultiRead(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tree, g := memtier.New(memtier.Options{}), gate.New()
		defer tree.Close()
		if err := g.Set([]limits.Limit{{Path: "/a", Op: gate.ReadOps, Rate: 1}}); err != nil {
			t.Fatal(err)
		}
		limited := throttle.Over(tree, g, netip.MustParseAddr("10.0.0.1"), "")
		q := tiers.Query{ // the query's own path is exempt from limits
			Path: tiers.OwnPath, Want: tiers.WantParts, Waits: true,
			Parts: []tiers.Part{{Path: tiers.OwnPath}, {Path: "/a"}},
		}
		if _, err := limited.Read(t.Context(), q); err != nil {
			t.Fatalf("first read: %v", err)
		}
		var throttled *tiers.LimitedError
		if _, err := limited.Read(t.Context(), q); !errors.As(err, &throttled) {
			t.Errorf("second read = %v, want a LimitedError", err)
		}
	})
}
