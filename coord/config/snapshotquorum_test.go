package config_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

// quorumReadSizes takes a snapshot, and returns the number of znodes in each of its quorum reads.
func quorumReadSizes(t *testing.T, app *hookedTier, g *config.Group) (sizes []int) {
	t.Helper()
	app.setHook(func(q tiers.Query, next func() (tiers.View, error)) (tiers.View, error) {
		if q.Fresh {
			sizes = append(sizes, max(1, len(q.Parts)))
		}
		return next()
	})
	defer app.setHook(nil)
	wantSnapshot(t, g, "")
	return sizes
}

func TestSnapshotBatchesReadsByIdentityWithMissingZnodesFirst(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		all := config.NewGroup(reader{app})
		for user, values := range map[string]int{"shop": 3, "mail": 1024 + 4} {
			id := config.Digest(user, "password")
			must(config.Put(t.Context(), op.node, "/"+user, []byte("1"), "", id))
			for range values {
				t.Cleanup(must(config.Bind(t.Context(), all, "/"+user, config.JSON, config.WithIdentity[int](id))).Close)
			}
		}
		for i := range 5 {
			bindInt(t, all, fmt.Sprint("/missing", i))
		}
		got := quorumReadSizes(t, app, all)
		slices.Sort(got[1:])
		if want := []int{5, 3, 4, 1024}; !slices.Equal(got, want) {
			t.Errorf("sizes of the quorum reads = %v, want %v", got, want)
		}
	})
}

// laggingPartsTier is a laggingTier that accepts batches.
type laggingPartsTier struct{ laggingTier }

func (laggingPartsTier) ReadsParts() bool { return true }

func TestSnapshotDetectsMissedChangeWhateverHappensToBatch(t *testing.T) {
	failed := tiers.PartResult{Err: tiers.ErrTooLarge}
	for name, result := range map[string]*tiers.PartResult{
		"executed":     nil,
		"refused":      &failed,
		"ignored":      {},
		"failed parts": {View: tiers.View{Parts: []tiers.PartResult{failed, failed}}},
	} {
		t.Run(name, func(t *testing.T) {
			withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
				op.apply("first", "/a", "1", "/b", "1")
				all := config.NewGroup(reader{laggingPartsTier{laggingTier{app}}})
				a, b := bindInt(t, all, "/a"), bindInt(t, all, "/b")
				app.setHook(func(q tiers.Query, next func() (tiers.View, error)) (tiers.View, error) {
					if q.Want == tiers.WantParts && result != nil {
						return result.View, result.Err
					}
					return next()
				})
				op.apply("second", "/a", "2", "/b", "2")
				synctest.Wait()
				wantSnapshot(t, all, "2 2", a, b)
			})
		})
	}
}

func TestSnapshotOnCanaryBatchesUnstagedValues(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		op, app := operator{t, c.Node(0)}, &hookedTier{Tier: c.agent.Tier()}
		op.apply("r", "/config/a", "1", "/config/b", "1", "/config/c", "1")
		all := config.NewGroup(config.On(reader{app}, config.Host{Name: "canary"}))
		a, b := bindInt(t, all, "/config/a"), bindInt(t, all, "/config/b")
		for range 9 {
			bindInt(t, all, "/config/c")
		}
		r := release.Release{Name: "staged", Changes: []release.Change{
			{Path: "/config/a", Value: []byte("2")}, {Path: "/config/b", Value: []byte("2")}}}
		must(rollout.Begin(t.Context(), op.node, r,
			rollout.How{Stages: []rollout.Stage{{Hosts: []string{"canary"}}}, For: time.Hour}))
		polltest.Until(t, "the stage has begun", 100*time.Millisecond, time.Minute, func() bool { return a.Load() == 2 })
		must(rollout.Pause(t.Context(), op.node, "staged", ""))
		wantInt(t, b, 2, nil)

		// Each staged value takes one read, and so does the start of their rollout.
		got := quorumReadSizes(t, app, all)
		slices.Sort(got)
		if want := []int{1, 1, 1, 9}; !slices.Equal(got, want) {
			t.Errorf("sizes of the quorum reads during the rollout = %v, want %v", got, want)
		}

		// This limit never admits a batch, and a canary cannot use its local state instead.
		limit := limits.Limit{Path: "/config", Concurrent: 2}
		must(0, limits.Set(t.Context(), op.node, limit))
		added := bindInt(t, all, "/config/c")
		wantInt(t, added, 1, nil)
		if got := snapshotOf(t, all, time.Second, a, b, added); got != "2 2 1" {
			t.Errorf("Snapshot under a rate limit = %s, want 2 2 1", got)
		}
		must(0, limits.Remove(t.Context(), op.node, limit))

		// The values that were staged are compared by their data.
		must(rollout.Withdraw(t.Context(), op.node, "staged", "", ""))
		wantInt(t, a, 1, nil)
		if got, want := quorumReadSizes(t, app, all), []int{12, 2}; !slices.Equal(got, want) {
			t.Errorf("sizes of the quorum reads after the rollback = %v, want %v", got, want)
		}
	})
}
