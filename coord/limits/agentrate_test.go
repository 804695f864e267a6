package limits_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// An agent that exceeds its limit is delayed, but keeps its session and ephemeral znodes.
func TestRateLimitThrottlesOnlyMatchingAgent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newGatedCluster(t, 1)
		gate, noisy, quiet := c.gate, c.noisy, c.quiet
		s, err := noisy.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		commit(t, quiet.Tier(), 0, createOp("/a", tiers.Persistent))
		commit(t, noisy.Tier(), s.ID(), createOp("/mine", tiers.Ephemeral))
		set := func(all ...limits.Limit) {
			t.Helper()
			if err := gate.Set(all); err != nil {
				t.Fatal(err)
			}
		}
		read := func(ctx context.Context, a *agent.Agent) error {
			_, err := a.Tier().Read(ctx, tiers.Query{Path: "/a", Want: tiers.WantData})
			return err
		}
		write := func(ctx context.Context, a *agent.Agent) error {
			_, err := tiers.Do(ctx, a.Tier(), tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData,
				Path: "/a", Version: tiers.AnyVersion}}})
			return err
		}

		set(limits.Limit{Tag: "report", Path: "/a", Rate: 50})
		var work sync.WaitGroup
		var responses atomic.Int64
		end := time.Now().Add(20 * time.Second) // two session timeouts
		for i := range 20 {
			request := read
			if i%2 == 0 {
				request = write
			}
			work.Go(func() {
				for time.Now().Before(end) {
					if err := request(t.Context(), noisy); err != nil {
						t.Error(err)
						return
					}
					responses.Add(1)
				}
			})
		}
		began := time.Now()
		for range 50 {
			if err := errors.Join(read(t.Context(), quiet), write(t.Context(), quiet)); err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("100 requests of the unlimited agent took %v, want at most 5s", took)
		}
		began = time.Now()
		commit(t, noisy.Tier(), s.ID(), tiers.Op{Kind: tiers.OpSetData, Path: "/mine", Version: -1})
		if took := time.Since(began); took > time.Second {
			t.Errorf("a write outside the limited path took %v, want at most 1s", took)
		}
		work.Wait()
		if n := responses.Load(); n < 900 || n > 1050 {
			t.Errorf("%d responses in 20 seconds, want about 1000", n)
		}
		if n := noisy.Stats().Writes.Errors; n > 0 {
			t.Errorf("%d throttled writes failed, want 0", n)
		}
		v, err := quiet.Tier().Read(t.Context(), tiers.Query{Path: "/mine"})
		if err != nil || v.Stat.EphemeralOwner != s.ID() {
			t.Errorf("Stat of the ephemeral znode = %+v, %v, want it owned by the throttled session",
				v.Stat, err)
		}

		// A request whose context expires while it is throttled returns a LimitedError and has no
		// effect.
		set(limits.Limit{Client: c.noisyHost, Rate: 0.01})
		if err := read(t.Context(), noisy); err != nil { // uses up the burst
			t.Error(err)
		}
		before, err := quiet.Tier().Read(t.Context(), tiers.Query{Path: "/a"})
		if err != nil {
			t.Error(err)
		}
		for name, request := range map[string]func(context.Context, *agent.Agent) error{
			"read": read, "write": write} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			err := request(ctx, noisy)
			cancel()
			var l *tiers.LimitedError
			if !errors.As(err, &l) || l.Limit != "client="+c.noisyHost || l.After < time.Minute ||
				!errors.Is(err, tiers.ErrUnavailable) ||
				!errors.Is(err, context.DeadlineExceeded) ||
				errors.Is(err, tiers.ErrUnknownOutcome) {
				t.Errorf("throttled %s = %v, want a LimitedError that matches ErrUnavailable and DeadlineExceeded",
					name, err)
			}
		}
		after, err := quiet.Tier().Read(t.Context(), tiers.Query{Path: "/a"})
		if err != nil || after.Stat != before.Stat {
			t.Errorf("Stat changed from %+v to %+v (error %v), want no change",
				before.Stat, after.Stat, err)
		}
		// The same applies to a watch beyond the limit.
		watch := func(ctx context.Context, a *agent.Agent, path string) error {
			_, err := a.Tier().Read(ctx, tiers.Query{Path: path, Watch: &tiers.WatchSpec{
				Watcher: new(discardWatcher), Scope: tiers.ScopeData}})
			return err
		}
		if err := watch(t.Context(), quiet, "/a"); err != nil {
			t.Error(err)
		}
		set(limits.Limit{Client: c.noisyHost, Watches: 1000})
		set(limits.Limit{Client: c.noisyHost, Watches: gate.Counts(time.Now())[0].HasWatches + 1})
		if err := watch(t.Context(), noisy, "/a"); err != nil {
			t.Error(err)
		}
		late, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		var l *tiers.LimitedError
		if err := watch(late, noisy, "/mine"); !errors.As(err, &l) ||
			!errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("watch beyond the limit = %v, want a LimitedError that matches DeadlineExceeded",
				err)
		}
		if err := write(t.Context(), quiet); err != nil { // fires the watch on /a
			t.Error(err)
		}
		began = time.Now()
		if err := watch(t.Context(), noisy, "/mine"); err != nil ||
			time.Since(began) > time.Second {
			t.Errorf("watch within the limit took %v and returned %v, want success within 1s",
				time.Since(began), err)
		}

		set(limits.Limit{Client: c.noisyHost, Rate: 0.01})
		if err := read(t.Context(), noisy); err != nil {
			t.Error(err)
		}
		// A request is delayed by at most five seconds. Changes to limits are never throttled.
		began = time.Now()
		if err := write(t.Context(), noisy); err != nil || time.Since(began) > 6*time.Second {
			t.Errorf("throttled write took %v and returned %v, want success within 6s",
				time.Since(began), err)
		}
		began = time.Now()
		own := limits.Limit{Tag: "x", Rate: 1}
		err = errors.Join(limits.Set(t.Context(), noisy, own),
			limits.Remove(t.Context(), noisy, own))
		if took := time.Since(began); err != nil || took > time.Second {
			t.Errorf("setting and removing a limit took %v and returned %v, want success within 1s",
				took, err)
		}
	})
}

// A session or a condition must not exempt an application's writes from the limits on them.
func TestRateLimitAppliesToGuardedWrites(t *testing.T) {
	const writes, rate = 40, 10
	for name, c := range map[string]struct {
		op    string
		write func(ctx context.Context, a *agent.Agent) error
	}{
		"puts through a session": {"setData", func(ctx context.Context, a *agent.Agent) error {
			s, err := a.Session(ctx)
			for i := 0; i < writes && err == nil; i++ {
				_, err = data.Put(ctx, s, "/a", nil)
			}
			return err
		}},
		"conditional recursive delete": {"delete", func(ctx context.Context, a *agent.Agent) error {
			stat, err := data.Stat(ctx, a, "/a")
			if err != nil {
				return err
			}
			return a.Delete(ctx, "/a", data.Recursive(), data.IfVersion(0), data.IfCzxid(stat.Czxid))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				cluster := newGatedCluster(t, 1)
				for i := range writes {
					if _, err := cluster.quiet.Put(t.Context(), fmt.Sprint("/a/", i), nil); err != nil {
						t.Fatal(err)
					}
				}
				if err := cluster.gate.Set([]limits.Limit{{Path: "/a", Op: c.op, Rate: rate}}); err != nil {
					t.Fatal(err)
				}

				began := time.Now()
				if err := c.write(t.Context(), cluster.noisy); err != nil {
					t.Fatal(err)
				}
				if took, want := time.Since(began), writes/rate*time.Second/2; took < want {
					t.Errorf("%d writes at %d per second took %v, want at least %v", writes, rate, took, want)
				}
			})
		})
	}
}

func TestThrottledDeleteThroughSessionDoesNotDelayItsLocks(t *testing.T) {
	const children, rate = 100, 5
	faketime.Test(t, func(t *testing.T) {
		c, ctx := newGatedCluster(t, 1), t.Context()
		for i := range children {
			if _, err := c.quiet.Put(ctx, fmt.Sprint("/a/", i), nil); err != nil {
				t.Fatal(err)
			}
		}
		s, err := c.noisy.Session(ctx)
		if err = errors.Join(err, c.gate.Set([]limits.Limit{{Path: "/a", Op: "delete", Rate: rate}})); err != nil {
			t.Fatal(err)
		}

		began, deleted := time.Now(), make(chan error)
		go func() { deleted <- data.Delete(ctx, s, "/a", data.Recursive()) }()
		time.Sleep(2 * time.Second)
		held, err := lock.New(s, "/locks/job").Acquire(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began) - 2*time.Second; took > time.Second {
			t.Errorf("Acquire took %v, want at most 1s", took)
		}

		if err := errors.Join(held.Release(ctx), <-deleted); err != nil {
			t.Fatal(err)
		}
		if took, want := time.Since(began), children/rate*time.Second/2; took < want {
			t.Errorf("%d deletes at %d per second took %v, want at least %v", children, rate, took, want)
		}
	})
}
