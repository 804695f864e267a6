//go:build integration || long

package strata_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestLostHolderCannotWrite(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		held := must(lock.New(top.app, "/locks/a").Acquire(t.Context()))
		top.ExpireSessions(top.index)
		_, err := top.app.Put(held.Context(), "/result", five)
		if _, ok := errors.AsType[*lock.LostError](err); !ok || !errors.Is(err, strata.ErrSessionExpired) {
			t.Errorf("Put = %v, want a LostError and its reason", err)
		}
		time.Sleep(time.Second)
		if _, _, err := top.other.Get(t.Context(), "/result"); !errors.Is(err, strata.ErrNoNode) {
			t.Errorf("Get = %v, want ErrNoNode", err)
		}
	})
}

func TestCleanupWorksWithDoneContext(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		ctx, done := t.Context(), canceledWith(strata.ErrNoNode)
		wantEmpty := func(dir string) {
			t.Helper()
			time.Sleep(2 * time.Second)
			if names := must(top.other.Children(ctx, dir)); len(names) > 0 {
				t.Errorf("Children(%s) = %v, want none", dir, names)
			}
		}
		_ = must(lock.NewElection(top.app, "/resign").Campaign(ctx, nil)).Resign(done)
		wantEmpty("/resign")
		instance := discovery.Instance{Addr: "10.0.0.1:80"}
		_ = must(discovery.Register(ctx, top.app, "/drain", instance)).Drain(done, nil)
		wantEmpty("/drain")
		s := must(top.app.NewSession(ctx, 40*time.Second))
		must(new(data.Txn).CreateEphemeral("/close/a", nil).Commit(ctx, s))
		_ = s.Close(done)
		wantEmpty("/close")
		if n, ok := top.app.(*coord.Node); ok {
			must(new(data.Txn).CreateEphemeral("/shutdown/a", nil).Commit(ctx, n))
			_ = n.Shutdown(done)
			wantEmpty("/shutdown")
			if err := n.Close(); err != nil { // a fleet's voter is still waiting for a successor
				t.Errorf("Close = %v, want nil", err)
			}
		}
	})
}

func TestPendingCleanupSparesNextRegistration(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		ctx, instance := t.Context(), discovery.Instance{ID: "a", Addr: "10.0.0.1:80"}
		s := must(top.app.NewSession(ctx, 40*time.Second))
		first := must(discovery.Register(ctx, s, "/api", instance))
		top.Isolate(top.index)
		_ = first.Close()
		time.Sleep(10 * time.Second)
		top.Heal()
		defer must(discovery.Register(ctx, s, "/api", instance)).Abandon()
		want := must(data.Stat(ctx, top.other, "/api/a"))
		time.Sleep(5 * time.Second)
		if got, err := data.Stat(ctx, top.other, "/api/a"); got != want {
			t.Errorf("Stat = %+v, %v, want the unchanged %+v", got, err, want)
		}
	})
}

func TestRunCampaignsAgainAfterTransientError(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		for _, timeout := range []time.Duration{time.Second, time.Minute} {
			ctx := within(t, 12*time.Second)
			time.AfterFunc(time.Second, func() { top.Isolate(top.index) })
			time.AfterFunc(7*time.Second, top.Heal)
			err := lock.NewElection(top.app, "/locks/a").Run(ctx, nil,
				func(ctx context.Context, _ *lock.Leadership) (err error) {
					for ; err == nil; time.Sleep(100 * time.Millisecond) {
						step, cancel := context.WithTimeout(ctx, timeout)
						_, _, err = top.app.Get(step, "/locks/a")
						cancel()
					}
					return err
				})
			if ctx.Err() == nil {
				t.Errorf("Run with a request timeout of %v = %v, want it to continue", timeout, err)
			}
		}
	})
}

// holders run work while they hold the lock at /x, until ctx is done.
var holders = map[string]func(ctx context.Context, n lock.Node, health, work call){
	"mutex": func(ctx context.Context, n lock.Node, health, work call) {
		if held, err := lock.New(n, "/x", lock.Healthy(health, time.Second, 1)).Acquire(ctx); err == nil {
			_ = work(held.Context())
			_ = held.Release(ctx)
		}
	},
	"election": func(ctx context.Context, n lock.Node, health, work call) {
		_ = lock.NewElection(n, "/x", lock.Healthy(health, time.Second, 1)).Run(ctx, nil,
			func(ctx context.Context, _ *lock.Leadership) error { return work(ctx) })
	},
	"shard": func(ctx context.Context, n lock.Node, health, work call) {
		i := must(shard.Join(ctx, n, "/x", shard.Config{
			Spec: shard.Spec{Shards: 1}, Name: fmt.Sprintf("%p", n), Healthy: health,
			Primary: func(ctx context.Context, _ int, _ int64, ready func()) {
				ready()
				_ = work(ctx)
			}}))
		<-ctx.Done()
		_ = i.Close()
	},
}

func TestVoluntaryHandoverWaitsForHolderWithinLimit(t *testing.T) {
	for name := range holders {
		for _, event := range []string{"unhealthy", "close member", "close agent"} {
			for _, stopTime := range []time.Duration{3 * time.Second, time.Hour} {
				t.Run(fmt.Sprint(name, "/", event, "/", stopTime), func(t *testing.T) {
					faketime.Test(t, func(t *testing.T) { testHandover(t, name, event, stopTime) })
				})
			}
		}
	}
}

func testHandover(t *testing.T, holder, event string, stopTime time.Duration) {
	top := newTopology(t, strings.TrimPrefix(event, "close "))
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	var unhealthy, stopped, replaced atomic.Bool
	started := make(chan struct{})
	running.Go(func() {
		health := func(context.Context) error { return expect(!unhealthy.Load(), nil) }
		holders[holder](ctx, top.app, health, func(held context.Context) error {
			close(started)
			<-held.Done()
			defer stopped.Store(true)
			return retry.Sleep(ctx, stopTime)
		})
	})
	<-started
	running.Go(func() {
		time.Sleep(time.Second)
		if event == "unhealthy" {
			unhealthy.Store(true)
		} else {
			check(top.app.Close())
		}
	})
	holders[holder](ctx, top.other, func(context.Context) error { return nil },
		func(context.Context) error {
			if !stopped.Load() && stopTime < time.Hour {
				t.Error("the next holder started before the previous one had stopped")
			}
			replaced.Store(true)
			cancel()
			return nil
		})
	if !replaced.Load() {
		t.Error("the holder was not replaced")
	}
}

func TestTryAcquireGrantsExactlyTheFreePermits(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		top.SetLatency(20*time.Millisecond, 30*time.Millisecond)
		for path, opts := range map[string][]lock.Option{"/a": nil, "/b": {lock.CuratorNames()}} {
			for _, child := range []string{"/job", "/leases/job", "/" + strings.Repeat("a", 32)} {
				must(top.app.Put(t.Context(), path+child, nil))
			}
			var granted atomic.Int32
			var callers sync.WaitGroup
			for range 20 {
				callers.Go(func() {
					_, err := lock.NewSemaphore(top.app, path, 15, opts...).TryAcquire(t.Context(), 1)
					if err == nil {
						granted.Add(1)
					} else if !errors.Is(err, lock.ErrHeld) {
						t.Errorf("TryAcquire = %v, want nil or ErrHeld", err)
					}
				})
			}
			callers.Wait()
			if got := granted.Load(); got != 15 {
				t.Errorf("permits granted at %s = %d, want 15", path, got)
			}
		}
	})
}

func TestTryAcquireDoesNotWaitBehindBlockedContender(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		ctx, semaphore := t.Context(), lock.NewSemaphore(top.app, "/a", 3)
		must(semaphore.Acquire(ctx, 1))
		var waiter sync.WaitGroup
		waiter.Go(func() { _, _ = semaphore.Acquire(within(t, 2*time.Second), 3) })
		time.Sleep(time.Second)
		if _, err := semaphore.TryAcquire(within(t, time.Second/10), 1); !errors.Is(err, lock.ErrHeld) {
			t.Errorf("TryAcquire behind a waiter = %v, want ErrHeld", err)
		}
		waiter.Wait()
		must(lock.New(top.other, "/a-__lock__").Acquire(ctx))
		if _, err := semaphore.TryAcquire(within(t, 3*time.Second), 1); !errors.Is(err, lock.ErrHeld) {
			t.Errorf("TryAcquire behind a stalled contender = %v, want ErrHeld", err)
		}
	})
}

func TestRecipesStopWhenTheirOwnSessionHasEnded(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		ctx := within(t, time.Minute)
		s := must(top.app.NewSession(ctx, 10*time.Second))
		top.ExpireSessions(top.index)
		for name, err := range map[string]error{
			"Mutex":     errOf(lock.New(s, "/a").Acquire(ctx)),
			"Semaphore": errOf(lock.NewSemaphore(s, "/a", 1).Acquire(ctx, 1)),
			"Barrier":   lock.NewBarrier(s, "/a").Wait(ctx),
			"Register":  errOf(discovery.Register(ctx, s, "/a", discovery.Instance{Addr: "10.0.0.1:80"})),
			"Join":      errOf(shard.Join(ctx, s, "/a", shard.Config{Spec: shard.Spec{Shards: 1}})),
			"Run": lock.NewElection(s, "/a").Run(ctx, nil,
				func(context.Context, *lock.Leadership) error { return nil }),
		} {
			if !errors.Is(err, strata.ErrClosed) || ctx.Err() != nil {
				t.Errorf("%s = %v, want ErrClosed before the deadline", name, err)
			}
		}
	})
}

func TestWatchEndsWhenClientCloses(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		var err error
		for _, err = range data.Watch(within(t, time.Minute), top.app, "/a") {
			_ = top.app.Close()
		}
		if !errors.Is(err, strata.ErrClosed) {
			t.Errorf("last error of Watch = %v, want ErrClosed", err)
		}
	})
}

func TestFirstCallsWaitForTheCluster(t *testing.T) {
	for _, kind := range []string{"member", "auto"} {
		t.Run(kind, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) { testFirstCalls(t, newTopology(t, kind)) })
		})
	}
}

func testFirstCalls(t *testing.T, top *topology) {
	must(top.app.Put(t.Context(), "/config/a", five))
	for i := range 3 {
		top.Crash(i)
	}
	top.Restart(0)
	n := top.Node(0)
	var callers sync.WaitGroup
	defer callers.Wait()
	for name, call := range (calls{
		"Get": func(ctx context.Context) error {
			return errOf2(n.Get(ctx, "/config/a"))
		},
		"Create": func(ctx context.Context) error {
			return errOf2(data.Create(ctx, n, "/b", five))
		},
		"Acquire": func(ctx context.Context) error {
			return released(lock.New(n, "/locks/a").Acquire(ctx))
		},
		"Bind": func(ctx context.Context) error {
			v, err := config.Bind[int](ctx, n, "/config/a", config.JSON)
			if err == nil {
				v.Close()
			}
			return err
		},
	}) {
		callers.Go(func() {
			if err := call(within(t, 4*time.Second)); !strings.Contains(fmt.Sprint(err), "voters") {
				t.Errorf("%s without a quorum = %v, want an error about the voters", name, err)
			}
			if err := call(within(t, time.Minute)); err != nil {
				t.Errorf("%s = %v, want it to wait for the quorum", name, err)
			}
		})
	}
	time.Sleep(25 * time.Second)
	top.Restart(1)
}

func TestLapsedSessionDoesNotBlockLockAfterOutage(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		s := must(top.app.NewSession(t.Context(), 20*time.Second))
		must(lock.New(s, "/locks/a").Acquire(t.Context()))
		top.Partition([]int{0}, []int{1}, []int{2})
		<-s.Context().Done()
		for i := range 3 { // a restart renews all timeouts
			if i != top.index {
				top.Crash(i)
				top.Restart(i)
			}
		}
		top.Heal()
		if err := released(lock.New(top.app, "/locks/a").Acquire(within(t, 14*time.Second))); err != nil {
			t.Errorf("Acquire after the outage = %v, want success", err)
		}
	})
}
