package limits_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/recipe/throttle"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
)

// timeWrites returns how long 20 consecutive writes take.
func timeWrites(t *testing.T, tier tiers.Tier) time.Duration {
	t.Helper()
	began := time.Now()
	for range 20 {
		commit(t, tier, 0, createOp("/n", tiers.PersistentSequential))
	}
	return time.Since(began)
}

func TestMemberEnforcesClusterLimitsOnce(t *testing.T) {
	for name, g := range map[string]*gate.Gate{"default gate": nil, "own gate": new(gate.Gate)} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := seeded.NewCluster(t, 1,
					coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Traffic = gate.Sink{Gate: g} }))
				a := c.Agent(c.AddAgent(func(cfg *agent.Config) { cfg.Tag = "report" }))
				if g != nil {
					ctx, cancel := context.WithCancel(t.Context())
					done := make(chan struct{})
					go func() { defer close(done); throttle.Follow(ctx, c.Node(0), g, slog.New(slog.DiscardHandler)) }()
					defer func() { cancel(); <-done }()
				}
				limit := limits.Limit{Op: "write", Rate: 5}
				if err := limits.Set(t.Context(), a, limit); err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Second)
				if took := timeWrites(t, a.Tier()); took < 3500*time.Millisecond || took > 6*time.Second {
					t.Errorf("20 writes of an agent at 5 per second took %v, want about 4s", took)
				}
				if took := timeWrites(t, c.Node(0).Tier()); took > 2*time.Second {
					t.Errorf("20 writes of the member's application took %v, want no delay", took)
				}
				if err := limits.Remove(t.Context(), a, limit); err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Second)
				if took := timeWrites(t, a.Tier()); took > 2*time.Second {
					t.Errorf("20 writes after the limit's removal took %v, want no delay", took)
				}
			})
		})
	}
}

func TestMemberDoesNotCountItsWatchOnLimits(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		c.WaitReady()
		<-time.After(5 * time.Second)
		if err := c.Node(0).Tier().AddWatch("/a", tiers.ScopePersistent, new(discardWatcher)); err != nil {
			t.Fatal(err)
		}
		if got := c.Node(0).Stats().Watches; got != 1 {
			t.Errorf("Stats().Watches = %d, want 1", got)
		}
		if got := c.Node(0).Status().Watches; got != 1 {
			t.Errorf("Status().Watches = %d, want 1", got)
		}
	})
}

func TestRoleAutoEnforcesClusterLimits(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.Role, cfg.Voters = coord.Auto, 1
		}))
		c.WaitReady()
		node := c.Node(0)
		s, err := node.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := limits.Set(t.Context(), node, limits.Limit{Path: "/", Rate: 1}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		if took := timeWrites(t, node.Tier()); took < 18*time.Second || took > 25*time.Second {
			t.Errorf("20 writes at 1 per second took %v, want about 20s", took)
		}
		if err := errors.Join(s.Context().Err(), node.ReadyErr()); err != nil {
			t.Errorf("after throttling: %v, want a live session and a ready node", err)
		}
	})
}

func TestRestartedMemberLoadsLimitsWithoutBackoff(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var loaded atomic.Bool
		c := seeded.NewCluster(t, 3, coordtest.Configure(func(i int, cfg *coord.Config) {
			if i == 0 {
				cfg.Logger = slog.New(slog.NewTextHandler(limitsLog{&loaded}, nil))
			}
		}))
		c.WaitReady()
		if err := limits.Set(t.Context(), c.Node(0), limits.Limit{Tag: "x", Rate: 1}); err != nil {
			t.Fatal(err)
		}

		for range 5 { // a backoff has jitter, so one restart could pass by chance
			c.Crash(0)
			c.Isolate(0)
			loaded.Store(false)
			c.Restart(0)
			<-time.After(5 * time.Second)
			c.Heal()
			if err := c.Node(0).Ready(t.Context()); err != nil {
				t.Fatal(err)
			}
			polltest.Until(t, "the member loads its limits", time.Millisecond, 50*time.Millisecond, loaded.Load)
		}
	})
}

// limitsLog receives a member's log, and records that the member has loaded the limits.
type limitsLog struct{ loaded *atomic.Bool }

func (l limitsLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("client rate limits changed")) {
		l.loaded.Store(true)
	}
	return len(line), nil
}
