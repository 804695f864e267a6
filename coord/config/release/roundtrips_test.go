package release_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// slowReadTier delays every read by 10 ms.
type slowReadTier struct{ tiers.Tier }

func (d slowReadTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	<-time.After(10 * time.Millisecond)
	return d.Tier.Read(ctx, q)
}

type tree struct{ tier tiers.Tier }

func (t tree) Tier() tiers.Tier { return t.tier }

func TestReleaseOperationsDoNotNeedRoundTripPerPath(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		m := memtier.New(memtier.Options{Histories: 10})
		defer m.Close()
		r := release.Release{Name: "sale"}
		for i := range 500 {
			r.Changes = append(r.Changes, release.Change{Path: fmt.Sprint("/config/", i),
				Value: []byte("1")})
		}
		start := time.Now()
		p, err := release.Prepare(t.Context(), tree{slowReadTier{m}}, r)
		if took := time.Since(start); err != nil || p.Changes() != 500 || took > time.Second {
			t.Errorf("Prepare took %v with error %v, want 500 changes within 1s", took, err)
		}
		record, err := p.Apply(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		start = time.Now()
		changed, err := release.Compare(t.Context(), tree{slowReadTier{m}}, &record)
		if took := time.Since(start); err != nil || len(changed) != 0 || took > time.Second {
			t.Errorf("Compare took %v and returned %+v, %v, want no changes within 1s",
				took, changed, err)
		}
		start = time.Now()
		values, err := release.ValuesOf(t.Context(), tree{slowReadTier{m}}, &record)
		if took := time.Since(start); err != nil || len(values) != 500 || took > time.Second ||
			values[499].Existed || string(values[499].Is) != "1" {
			t.Errorf("ValuesOf took %v and returned %d values, %v, want 500 within 1s",
				took, len(values), err)
		}
		if p, err = release.Undo(t.Context(), tree{slowReadTier{m}}, "sale"); err != nil ||
			p.Changes() != 500 {
			t.Errorf("Undo = %+v, %v, want 500 changes", p, err)
		}
	})
}
