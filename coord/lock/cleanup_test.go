package lock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

const cleanupInterval = 2 * time.Second

// withAgent runs f in a bubble, with one member, which has index 0, and an agent with index 1.
func withAgent(t *testing.T, f func(t *testing.T, c *coordtest.Cluster, a strata.Client)) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.ContainerCheckInterval = cleanupInterval
		}))
		f(t, c, c.Agent(c.AddAgent()))
	})
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// lockOnce acquires and releases a lock, and returns its token.
func lockOnce(t *testing.T, acquire func(context.Context) (*lock.Held, error)) int64 {
	t.Helper()
	held, err := acquire(t.Context())
	noError(t, err)
	noError(t, held.Release(t.Context()))
	return held.Token()
}

func wantChildren(t *testing.T, client strata.Client, path string, want ...string) {
	t.Helper()
	got, err := data.Children(t.Context(), client, path)
	if err != nil && !errors.Is(err, tiers.ErrNoNode) || !slices.Equal(got, want) {
		t.Errorf("children of %s = %v, %v, want %v", path, got, err, want)
	}
}

func TestUnusedLocksLeaveNoZnodes(t *testing.T) {
	withAgent(t, func(t *testing.T, c *coordtest.Cluster, a strata.Client) {
		ctx := t.Context()
		mutex := lock.New(a, "/locks/orders/1/mutex")
		first := lockOnce(t, mutex.Acquire)
		lockOnce(t, lock.NewRW(a, "/locks/orders/2/rw").RLock)
		lockOnce(t, func(ctx context.Context) (*lock.Held, error) {
			return lock.NewSemaphore(a, "/locks/pool", 3, lock.CuratorNames()).Acquire(ctx, 2)
		})
		lease := lock.NewLease(a, "/locks/lease", time.Minute)
		leased, err := lease.Acquire(ctx, nil)
		noError(t, err)
		noError(t, leased.Release(ctx))
		inside, err := lock.NewDoubleBarrier(a, "/locks/barrier", 1).Enter(ctx)
		noError(t, err)
		noError(t, inside.Leave(ctx))
		crashing := c.AddAgent()
		_, err = lock.NewElection(c.Agent(crashing), "/locks/crashed").Campaign(ctx, nil)
		noError(t, err)

		time.Sleep(cleanupInterval + time.Second)
		wantChildren(t, a, "/locks", "crashed")
		c.Crash(crashing)
		time.Sleep(15*time.Second + cleanupInterval)
		wantChildren(t, a, "/locks")

		if _, err := lease.Holder(ctx); !errors.Is(err, lock.ErrFree) {
			t.Errorf("Holder of a deleted lease: %v, want ErrFree", err)
		}
		_, err = lock.NewElection(a, "/locks/crashed").Leader(ctx)
		if !errors.Is(err, lock.ErrNoLeader) {
			t.Errorf("Leader of a deleted election: %v, want ErrNoLeader", err)
		}
		if second := lockOnce(t, mutex.TryAcquire); second <= first {
			t.Errorf("token of the recreated lock = %d, want more than %d", second, first)
		}
	})
}

func TestCleanupKeepsZnodesThatOthersUse(t *testing.T) {
	withAgent(t, func(t *testing.T, _ *coordtest.Cluster, a strata.Client) {
		s, err := a.Session(t.Context())
		noError(t, err)
		apply := func(ops ...tiers.Op) {
			_, err := tiers.Do(t.Context(), a.Tier(), tiers.Txn{Session: s.ID(), Ops: ops})
			noError(t, err)
		}
		for _, name := range []string{"acl", "data", "kazoo", "unused"} {
			lockOnce(t, lock.New(a, "/locks/"+name).Acquire)
		}
		const kazoo = "/locks/kazoo/x__lock__0000000001"
		apply(
			tiers.Op{Kind: tiers.OpSetACL, Path: "/locks/acl", ACL: tiers.OpenACL},
			tiers.Op{Kind: tiers.OpSetData, Path: "/locks/data", Data: []byte("owner")},
			tiers.Op{Kind: tiers.OpCreate, Path: "/locks/created", ACL: tiers.OpenACL},
			tiers.Op{Kind: tiers.OpCreate, Path: kazoo, ACL: tiers.OpenACL, Mode: tiers.Ephemeral},
			tiers.Op{Kind: tiers.OpDelete, Path: kazoo},
		)
		for _, name := range []string{"acl", "created", "data", "kazoo"} {
			lockOnce(t, lock.New(a, "/locks/"+name).Acquire)
		}
		lockOnce(t, func(ctx context.Context) (*lock.Held, error) {
			return lock.NewSemaphore(a, "/locks/pool", 3).Acquire(ctx, 1)
		})
		time.Sleep(3 * cleanupInterval)
		wantChildren(t, a, "/locks", "acl", "created", "data", "kazoo", "pool", "pool-__lock__")
	})
}

func TestObserverFollowsRecreatedElection(t *testing.T) {
	withAgent(t, func(t *testing.T, c *coordtest.Cluster, a strata.Client) {
		ctx, cancel := context.WithCancel(t.Context())
		var seen []string
		var observer sync.WaitGroup
		observer.Go(func() {
			for leader, err := range lock.NewElection(a, "/locks/e").Observe(ctx) {
				seen = append(seen, fmt.Sprintf("%s %v", leader.Data, err))
			}
		})
		for _, name := range []string{"first", "second"} {
			time.Sleep(time.Second)
			l, err := lock.NewElection(c.Node(0), "/locks/e").Campaign(ctx, []byte(name))
			noError(t, err)
			time.Sleep(time.Second)
			noError(t, l.Resign(ctx))
			time.Sleep(2 * cleanupInterval)
			wantChildren(t, a, "/locks")
		}
		cancel()
		observer.Wait()
		want := []string{" <nil>", "first <nil>", " <nil>", "second <nil>", " <nil>"}
		if !slices.Equal(seen, want) {
			t.Errorf("observed %q, want %q", seen, want)
		}
	})
}

func TestMutexExcludesWhileCleanupRacesWithContenders(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 3, coordtest.Seed(1),
			coordtest.Configure(func(_ int, cfg *coord.Config) {
				cfg.ContainerCheckInterval = 15 * time.Millisecond
			}))
		var holders, last, recreated atomic.Int64
		var contenders sync.WaitGroup
		for i, client := range []strata.Client{c.Node(0), c.Node(1), c.Agent(c.AddAgent())} {
			contenders.Go(func() {
				for round := range 60 {
					held, err := lock.New(client, "/locks/a/b").Acquire(t.Context())
					if err != nil {
						t.Errorf("Acquire: %v", err)
						return
					}
					n, previous := holders.Add(1), last.Swap(held.Token())
					if n != 1 || held.Token() <= previous {
						t.Errorf("%d holders, token %d after %d; want 1 holder and a higher token",
							n, held.Token(), previous)
					}
					if path := held.Path(); path[len(path)-10:] == "0000000000" {
						recreated.Add(1)
					}
					time.Sleep(time.Millisecond)
					holders.Add(-1)
					if err := held.Release(t.Context()); err != nil {
						t.Errorf("Release: %v", err)
					}
					time.Sleep(time.Duration(20+(7*round+13*i)%50) * time.Millisecond)
				}
			})
		}
		contenders.Wait()
		if recreated.Load() < 10 {
			t.Errorf("the lock was created %d times, want at least 10", recreated.Load())
		}
	})
}

func TestBarrierAtParentOfLockIsKept(t *testing.T) {
	withAgent(t, func(t *testing.T, _ *coordtest.Cluster, a strata.Client) {
		lockOnce(t, lock.New(a, "/locks/barrier/mutex").Acquire)
		noError(t, lock.NewBarrier(a, "/locks/barrier").Create(t.Context()))
		time.Sleep(3 * cleanupInterval)
		wantChildren(t, a, "/locks", "barrier")
		wantChildren(t, a, "/locks/barrier")
	})
}
