package config_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

func TestInWithoutSnapshotEqualsLoad(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.put(path, "1")
		if got := bindInt(t, reader{app}, path).In(nil); got != 1 {
			t.Errorf("In(nil) = %d, want 1", got)
		}
	})
}

// savingAgent adds an agent that saves the given subtrees in dir.
func (c *cluster) savingAgent(dir string, subtrees ...string) int {
	return c.AddAgent(func(cfg *agent.Config) { cfg.Dir, cfg.Mirror = dir, subtrees })
}

// stopAgent stops an agent once it has received and saved all changes.
func (c *cluster) stopAgent(i int) {
	<-time.After(2 * time.Second)
	if err := c.Agent(i).Close(); err != nil {
		c.t.Fatal(err)
	}
	c.Crash(i)
}

func (c *cluster) crashMembers(n int) {
	for i := range n {
		c.Crash(i)
	}
}

func TestSnapshotAtOfflineStart(t *testing.T) {
	for name, x := range map[string]struct {
		subtrees []string
		crashes  int
	}{
		"one subtree":                      {[]string{"/config"}, members},
		"subtrees of the same age":         {[]string{"/config/a", "/config/b", "/config/none"}, members},
		"with a member that has no quorum": {[]string{"/config"}, members - 1},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			onCluster(t, nil, func(t *testing.T, c *cluster) {
				op, i := operator{t, c.Node(0)}, c.savingAgent(dir, x.subtrees...)
				op.apply("r", "/config/a", "1", "/config/b", "1")
				op.put("/config/b", "2")
				c.stopAgent(i)
				c.crashMembers(x.crashes)
				<-time.After(10 * time.Second)
				c.Restart(i)
				all := config.NewGroup(c.Agent(i))
				a, b, none := bindInt(t, all, "/config/a"), bindInt(t, all, "/config/b"), bindInt(t, all, "/config/none")
				if got := snapshotOf(t, all, 200*time.Millisecond, a, b, none); got != "1 2 -1" {
					t.Errorf("Snapshot = %s, want 1 2 -1", got)
				}

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if x.crashes == members {
					unread := must(config.Bind(ctx, all, "/configs/unsaved", config.JSON, config.WithDefault(-1)))
					defer unread.Close()
					wantSnapshot(t, all, "error")
				}
			})
		})
	}
}

func TestOfflineSnapshotNeverHoldsHalfOfRelease(t *testing.T) {
	for name, x := range map[string]struct {
		change func(operator) // reaches only the saved subtree /config/a
		want   string
	}{
		"release":   {func(op operator) { op.apply("next", "/config/a", "3", "/config/b", "3") }, "error"},
		"rollback":  {func(op operator) { op.rollBack("r") }, "error"},
		"unrelated": {func(op operator) { op.put("/config/other", "3") }, "2 2"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			onCluster(t, nil, func(t *testing.T, c *cluster) {
				op := operator{t, c.Node(0)}
				<-time.After(5 * time.Second) // the route begins to keep history
				op.put("/config/b", "1")
				op.apply("r", "/config/a", "2", "/config/b", "2")
				both := c.savingAgent(dir, "/config/a", "/config/b")
				c.stopAgent(both)
				one := c.savingAgent(dir, "/config/a")
				<-time.After(time.Second)
				x.change(op)
				c.stopAgent(one)
				c.crashMembers(members)
				c.Restart(both)
				all := config.NewGroup(c.Agent(both))
				a, b := bindInt(t, all, "/config/a"), bindInt(t, all, "/config/b")
				wantSnapshot(t, all, x.want, a, b)
			})
		})
	}
}

func TestFirstSnapshotDuringOutage(t *testing.T) {
	routes := append(coord.DefaultRoutes(), coord.Route{Prefix: "/strong", Tier: coord.TierStrong})
	onCluster(t, routes, func(t *testing.T, c *cluster) {
		op, shop := operator{t, c.Node(0)}, config.Digest("shop", "password")
		op.apply("r", "/config/a", "1", "/strong/b", "2")
		must(config.Put(t.Context(), op.node, "/config/secret", []byte("3"), "", shop))
		<-time.After(time.Second)
		member, remote := config.NewGroup(c.Node(2)), config.NewGroup(c.agent)
		secret := must(config.Bind(t.Context(), member, "/config/secret", config.JSON, config.WithIdentity[int](shop)))
		defer secret.Close()
		a, b := bindInt(t, member, "/config/a"), bindInt(t, member, "/strong/b")
		cached, none := bindInt(t, remote, "/config/a"), bindInt(t, remote, "/config/none")
		<-time.After(time.Second)
		c.crashMembers(members - 1)
		wantSnapshot(t, member, "1 2 3", a, b, secret)
		c.Crash(2)
		wantSnapshot(t, remote, "1 -1", cached, none)
	})
}

func isFresh(q tiers.Query) bool { return q.Fresh }

// withoutParts hides the PartsReader capability of a tier.
type withoutParts struct{ tiers.Tier }

func TestSnapshotWithoutQuorumChecksLocalState(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.apply("r", "/a", "1", "/b", "1", "/valid", "1", "/invalid", "x")
		app.failReads(tiers.ErrUnavailable, isFresh)

		separate := config.NewGroup(reader{withoutParts{app}})
		wantSnapshot(t, separate, "1", bindInt(t, separate, "/a"))
		wantSnapshot(t, separate, "error", bindInt(t, separate, "/b"))

		invalid := config.NewGroup(reader{app})
		bindInt(t, invalid, "/valid")
		bindInt(t, invalid, "/invalid")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := invalid.Snapshot(ctx); !errors.As(err, new(*config.DecodeError)) {
			t.Errorf("Snapshot with an invalid document = %v, want a DecodeError", err)
		}

		outdated := config.NewGroup(reader{laggingTier{app}}) // receives no events for /b
		b := bindInt(t, outdated, "/b")
		op.put("/b", "2")
		if got := snapshotOf(t, outdated, 500*time.Millisecond, b); got != "error" {
			t.Errorf("Snapshot of a value that differs from the local state = %s, want an error", got)
		}
	})
}

// slowQuorum delays the reads that need a quorum by more than Snapshot waits for one.
type slowQuorum struct{ tiers.Tier }

func (s slowQuorum) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Fresh {
		select {
		case <-time.After(3 * time.Second):
		case <-ctx.Done():
			return tiers.View{}, ctx.Err()
		}
	}
	return s.Tier.Read(ctx, q)
}

func TestSnapshotWaitsForSlowQuorumIfLocalStateIsUnusable(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.apply("r", "/a", "1", "/b", "1")
		all := config.NewGroup(reader{slowQuorum{app}}) // cannot read two values together
		wantSnapshot(t, all, "1 1", bindInt(t, all, "/a"), bindInt(t, all, "/b"))
	})
}

func TestStagedSnapshotNeedsPlanAndQuorum(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		op := operator{t, c.Node(0)}
		op.apply("r", "/config/a", "1", "/config/b", "1")
		r := release.Release{Name: "staged", Changes: []release.Change{
			{Path: "/config/a", Value: []byte("2")}, {Path: "/config/b", Value: []byte("2")}}}
		must(rollout.Begin(t.Context(), op.node, r,
			rollout.How{Stages: []rollout.Stage{must(rollout.ParseStage("canary"))}, For: time.Hour}))
		// Pause the rollout in its stage, because each change of the plan makes all values pending.
		first := bindInt(t, config.On(c.agent, config.Host{Name: "canary"}), "/config/a")
		polltest.Until(t, "the stage has begun", 100*time.Millisecond, time.Minute, func() bool { return first.Load() == 2 })
		must(rollout.Pause(t.Context(), op.node, "staged", ""))
		<-time.After(3 * time.Second)
		app := &hookedTier{Tier: c.Node(2).Tier()}
		all := config.NewGroup(config.On(reader{app}, config.Host{Name: "canary"}))
		app.failReads(tiers.ErrUnavailable, func(q tiers.Query) bool { return q.Path == stage.PlanPath })
		a, b := bindInt(t, all, "/config/a"), bindInt(t, all, "/config/b")
		wantSnapshot(t, all, "1 1", a, b)

		// The next poll of b blocks before the plan becomes readable, so only a receives its part.
		blocked, unblock := make(chan struct{}), make(chan struct{})
		app.setHook(func(q tiers.Query, next func() (tiers.View, error)) (tiers.View, error) {
			switch {
			case q.Path == stage.PlanPath:
				return tiers.View{}, tiers.ErrUnavailable
			case q.Path == "/config/b":
				app.setHook(nil)
				close(blocked)
				<-unblock
			}
			return next()
		})
		<-blocked
		polltest.Until(t, "a is staged", 100*time.Millisecond, time.Minute, func() bool { return a.Load() == 2 })
		wantSnapshot(t, all, "error", a, b)
		close(unblock)
		wantInt(t, b, 2, nil)

		app.failReads(tiers.ErrUnavailable, isFresh)
		wantSnapshot(t, all, "error", a, b)
		app.setHook(nil)
		wantSnapshot(t, all, "2 2", a, b)
	})
}
