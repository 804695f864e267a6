package rollout_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/tiers"
)

// unmarkedTier hides that a znode has a TTL, and so lets a rollout begin without that check.
type unmarkedTier struct{ tiers.Tier }

func (u unmarkedTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := u.Tier.Read(ctx, q)
	v.HasTTL = false
	return v, err
}

func TestRolloutDoesNotWriteTTLZnode(t *testing.T) {
	onFleet(t, 2, func(f *fleet) {
		const path = "/config/expiring"
		if _, err := data.Put(f.Context(), f, path, []byte("max: 1"), data.TTL(time.Hour)); err != nil {
			f.Fatal(err)
		}
		r := release.Release{Name: "sale", Changes: []release.Change{{Path: path, Value: []byte("max: 2")}}}
		how := rollout.How{Stages: []rollout.Stage{{Percent: 50}}}
		if _, err := rollout.Begin(f.Context(), f, r, how); !errors.Is(err, tiers.ErrHasTTL) {
			f.Errorf("Begin = %v, want ErrHasTTL", err)
		}

		if _, err := rollout.Begin(f.Context(), apptier.View{Tree: unmarkedTier{f.tier}}, r, how); err != nil {
			f.Fatal(err)
		}
		f.wantState(f.until("sale", ended), rollout.Back, "has a TTL")
	})
}
