package coord

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// The smallest supported staleness bound rejects no read in a healthy cluster.
func TestMinimumStalenessBoundAllowsHealthyReads(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 3, func(cfg *Config) {
			cfg.Routes = []Route{{Prefix: "/config", Tier: TierReadonly,
				MaxStaleness: LeastStaleness}}
		})
		defer c.close()
		for range 5000 {
			for _, m := range c.members {
				_, err := m.current().Tier().Read(t.Context(), tiers.Query{Path: "/config"})
				if err != nil && !errors.Is(err, tiers.ErrNoNode) {
					t.Fatal(err)
				}
			}
			<-time.After(3 * time.Millisecond)
		}
	})
}

func TestTooSmallMaxStalenessIsAcceptedWithWarning(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		routes := func(bound time.Duration) []Route {
			return []Route{{Prefix: "/config", Tier: TierReadonly, MaxStaleness: bound}}
		}
		var log logBuffer
		c := newTestCluster(t, 1, 3, func(cfg *Config) {
			cfg.Routes, cfg.Logger = routes(400*time.Millisecond), log.logger()
		})
		defer c.close()
		time.Sleep(10 * time.Second) // Routes can change once the cluster has stored its settings.
		change := RouteChange{Set: routes(50 * time.Millisecond)}
		if _, err := c.members[0].current().ChangeRoutes(t.Context(), change); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // the log is queued
		for _, want := range []string{"max_staleness=400ms", "max_staleness=50ms"} {
			if log.lines("WARN", want) == 0 {
				t.Errorf("no warning with %s", want)
			}
		}
	})
}
