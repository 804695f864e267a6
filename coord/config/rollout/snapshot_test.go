package rollout_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/tiers"
)

func TestGroupSnapshotReflectsStagingPromotionAndRollback(t *testing.T) {
	onFleet(t, 2, func(f *fleet) {
		g := config.NewGroup(config.On(f, config.Host{Name: "canary"}))
		a, err1 := config.Bind[limits](f.Context(), g, "/config/a", config.YAML)
		b, err2 := config.Bind(f.Context(), g, "/config/b", config.YAML,
			config.WithHealth(func(l limits) error {
				if l.Max == 3 {
					return errors.New("unhealthy")
				}
				return nil
			}))
		if err := errors.Join(err1, err2); err != nil {
			f.Fatal(err)
		}
		defer a.Close()
		defer b.Close()
		expect := func(want int) {
			f.Helper()
			synctest.Wait()
			ctx, cancel := context.WithTimeout(f.Context(), time.Second)
			defer cancel()
			if s, err := g.Snapshot(ctx); err != nil {
				f.Fatal(err)
			} else if a.In(s).Max != want || b.In(s).Max != want {
				f.Fatalf("snapshot has %v and %v, want %d", a.In(s), b.In(s), want)
			}
		}
		expect(1)
		if err := f.begin("good", "max: 2", rollout.How{}, "canary"); err != nil {
			f.Fatal(err)
		}
		f.until("good", func(*rollout.Record) bool { return a.Load().Max == 2 })
		expect(2)
		f.until("good", ended)
		expect(2)
		if err := f.begin("bad", "max: 3", rollout.How{}, "canary"); err != nil {
			f.Fatal(err)
		}
		f.until("bad", ended)
		expect(2)
	})
}

func TestGroupSnapshotFailsWhileStagedValueIsUnhealthy(t *testing.T) {
	onFleet(t, 1, func(f *fleet) {
		f.stageRelease(time.Minute, "web-0")
		f.awaitCanaries()
		f.must(rollout.Pause(f.Context(), f, "r", "")) // prevents the rollback
		var failing atomic.Bool
		bind := func() *config.Group {
			g := config.NewGroup(config.On(f, config.Host{Name: "web-0"}))
			v, err := config.Bind(f.Context(), g, "/config/a", config.YAML,
				config.WithHealth(func(limits) error {
					if failing.Load() {
						return errors.New("unhealthy")
					}
					return nil
				}))
			f.must(nil, err)
			f.Cleanup(v.Close)
			return g
		}
		cached := bind()
		f.must(cached.Snapshot(f.Context()))
		failing.Store(true)
		if _, err := bind().Snapshot(f.Context()); !errors.Is(err, tiers.ErrBadValue) {
			f.Errorf("before the first check: %v, want ErrBadValue", err)
		}
		<-time.After(2 * time.Second)
		if _, err := cached.Snapshot(f.Context()); !errors.Is(err, tiers.ErrBadValue) {
			f.Errorf("after a later check: %v, want ErrBadValue", err)
		}
		f.must(rollout.Withdraw(f.Context(), f, "r", "", ""))
		synctest.Wait()
		f.must(cached.Snapshot(f.Context()))
	})
}
