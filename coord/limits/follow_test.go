package limits_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// refusingTier refuses watches, like a quarantined member, until available is set.
type refusingTier struct {
	tiers.Tier
	available atomic.Bool
}

func (r *refusingTier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if !r.available.Load() {
		return tiers.ErrUnavailable
	}
	return r.Tier.AddWatch(path, scope, w)
}

type refusingTree struct{ tier *refusingTier }

func (t refusingTree) Tier() tiers.Tier { return t.tier }

func TestFollowLoadsLimitsOnceTierBecomesAvailable(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		m, g := memtier.New(memtier.Options{}), gate.New()
		defer m.Close()
		if err := limits.Set(t.Context(), tree{m}, limits.Limit{Tag: "x", Rate: 2}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		tier, done := &refusingTier{Tier: m}, make(chan error, 1)
		go func() { done <- limits.Follow(ctx, refusingTree{tier}, g, nil) }()
		<-time.After(time.Minute)
		tier.available.Store(true)
		<-time.After(2 * time.Second)
		if got := len(g.Counts(time.Now())); got != 1 {
			t.Errorf("the gate has %d limits, want 1", got)
		}
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Follow() = %v, want nil", err)
		}
	})
}
