package limits_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/recipe/throttle"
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
		tier := &refusingTier{Tier: m}
		var log bytes.Buffer
		var work sync.WaitGroup
		work.Go(func() { throttle.Follow(ctx, refusingTree{tier}, g, slog.New(slog.NewTextHandler(&log, nil))) })
		<-time.After(time.Minute)
		tier.available.Store(true)
		<-time.After(2 * time.Second)
		if got := len(g.Counts(time.Now())); got != 1 {
			t.Errorf("the gate has %d limits, want 1", got)
		}
		cancel()
		work.Wait()
		if strings.Contains(log.String(), "WARN") {
			t.Errorf("log = %q, want no warning", &log)
		}
	})
}
