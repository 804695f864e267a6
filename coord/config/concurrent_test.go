package config_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

// If a mutex is held across a request, a second caller stops the fake clock. The first test in this
// file then hangs until go test times out.

func TestConcurrentBindsAndReadsKeepFakeTimeRunning(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		canary := config.On(c.agent, config.Host{Name: "canary"})
		all := config.NewGroup(canary)
		values := make([]*config.Value[int], 3)
		r := release.Release{Name: "more"}
		for i := range values {
			r.Changes = append(r.Changes, release.Change{Path: fmt.Sprint("/config/", i), Value: []byte("2")})
			must(config.Put(t.Context(), c.Node(0), r.Changes[i].Path, []byte("1"), ""))
		}
		var binds sync.WaitGroup
		for i := range values {
			binds.Go(func() { values[i] = must(config.Bind[int](t.Context(), all, r.Changes[i].Path, config.JSON)) })
		}
		binds.Wait()
		defer all.Leave(t.Context())
		must(rollout.Begin(t.Context(), c.Node(0), r,
			rollout.How{Stages: []rollout.Stage{must(rollout.ParseStage("canary"))}, For: time.Hour}))
		polltest.Until(t, "the canary has the staged values", 100*time.Millisecond, time.Minute, func() bool {
			return values[0].Load()+values[1].Load()+values[2].Load() == 6
		})

		files := config.NewReader(canary, notify.NewSignal())
		defer files.Close()
		err := files.Read(t.Context(), func(now tiers.Tier) error {
			return steps.Each(len(values), func(i int) error {
				v, err := now.Read(t.Context(), tiers.Query{Path: r.Changes[i].Path, Want: tiers.WantData})
				if err == nil && string(v.Data) != "2" {
					t.Errorf("Read(%s) = %q, want the staged value 2", r.Changes[i].Path, v.Data)
				}
				return err
			})
		})
		if err != nil {
			t.Errorf("Reader.Read = %v, want nil", err)
		}
	})
}

// flakyPlanTier rejects the first watch of the rollout plan. If hangs is set, it delays reads of
// the plan until their context is done.
type flakyPlanTier struct {
	tiers.Tier
	watches atomic.Int64
	hangs   atomic.Bool
}

func (f *flakyPlanTier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if path == stage.PlanPath && f.watches.Add(1) == 1 {
		return tiers.ErrUnavailable
	}
	<-time.After(time.Second) // keeps the failed Bind in the group while the other one enters
	return f.Tier.AddWatch(path, scope, w)
}

func (f *flakyPlanTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Path == stage.PlanPath && f.hangs.Load() {
		<-ctx.Done()
		return tiers.View{}, ctx.Err()
	}
	return f.Tier.Read(ctx, q)
}

func TestGroupWatchesPlanAfterConcurrentBindHasFailed(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		all := config.NewGroup(reader{&flakyPlanTier{Tier: n}})
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() {
			if _, err := config.Bind[int](t.Context(), all, "/a", config.JSON); !errors.Is(err, tiers.ErrUnavailable) {
				t.Errorf("first Bind = %v, want ErrUnavailable", err)
			}
		})
		n.settle()
		defer must(config.Bind[int](t.Context(), all, "/b", config.JSON)).Close()
		first.Wait()
		if _, _, watches := n.WatchStats(); watches != 2 {
			t.Errorf("%d watches, want those of /b and the plan", watches)
		}
	})
}

func TestBindDoesNotWaitBeyondDeadlineForOtherReadOfPlan(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		tier := &flakyPlanTier{Tier: n}
		tier.watches.Store(1)
		tier.hangs.Store(true)
		all := config.NewGroup(reader{tier})
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { must(config.Bind[int](t.Context(), all, "/a", config.JSON)).Close() })
		<-time.After(100 * time.Millisecond)
		const timeout = 1200 * time.Millisecond // ends during the first Bind's read of the plan
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		start := time.Now()
		v := must(config.Bind(ctx, all, "/b", config.JSON, config.WithDefault(1)))
		defer v.Close()
		if took := time.Since(start); took != timeout {
			t.Errorf("Bind took %v, want %v", took, timeout)
		}
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
