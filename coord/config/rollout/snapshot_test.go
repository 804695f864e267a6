package rollout_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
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

// A release can overwrite a path of a running rollout. Until the controller rolls that rollout back,
// its staged value hides a part of the release on the canaries.
func TestGroupSnapshotNeverCombinesStagedValueWithLaterRelease(t *testing.T) {
	for name, conflict := range map[string]release.Change{
		"update":   {Path: "/config/a", Value: []byte("max: 7")},
		"deletion": {Path: "/config/a", Delete: true},
	} {
		t.Run(name, func(t *testing.T) {
			onFleet(t, 1, func(f *fleet) {
				f.stageRelease(time.Minute, "web-0")
				f.awaitCanaries()
				<-time.After(time.Second / 2) // between two checks of the controller
				bind := func() (g *config.Group, values []*config.Value[limits]) {
					g = config.NewGroup(config.On(f, config.Host{Name: "web-0"}))
					for _, path := range []string{"/config/a", "/config/new"} {
						v, err := config.Bind(f.Context(), g, path, config.YAML, config.WithDefault(limits{}))
						f.must(nil, err)
						f.Cleanup(v.Close)
						values = append(values, v)
					}
					return g, values
				}
				running, values := bind()
				f.must(running.Snapshot(f.Context()))

				plan, err := release.Prepare(f.Context(), f, release.Release{
					Name:    "later",
					Changes: []release.Change{conflict, {Path: "/config/new", Value: []byte("max: 7")}},
				})
				f.must(nil, err)
				f.must(plan.Apply(f.Context()))
				synctest.Wait()
				started, _ := bind()
				for name, g := range map[string]*config.Group{"running": running, "started": started} {
					ctx, cancel := context.WithTimeout(f.Context(), time.Millisecond)
					if _, err := g.Snapshot(ctx); !errors.Is(err, context.DeadlineExceeded) {
						f.Errorf("%s group: Snapshot before the rollback = %v, want a timeout", name, err)
					}
					cancel()
				}

				s, err := running.Snapshot(f.Context())
				f.must(nil, err)
				if got := values[0].In(s).Max; !conflict.Delete && got != 7 {
					f.Errorf("overwritten value = %d, want 7", got)
				}
				if got := values[1].In(s).Max; got != 7 {
					f.Errorf("created value = %d, want 7", got)
				}
			})
		})
	}
}
