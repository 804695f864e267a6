package lock_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// replicaLag is how much later than the other members the lagging member receives a write.
const replicaLag = 150 * time.Millisecond

// laggingClients has two clients of a cluster in which /locks is a readonly route.
type laggingClients struct {
	callTimer                 // its client is the lagging one
	ctx       context.Context // ends the test's waits
	current   strata.Client   // the leader
}

// withLaggingClient runs f with a lagging member, and with an agent of that member that caches
// /locks. maxStaleness is the route's limit.
func withLaggingClient(t *testing.T, maxStaleness time.Duration, f func(c laggingClients)) {
	for _, place := range []string{"member", "agent"} {
		t.Run(place, func(t *testing.T) {
			t.Parallel()
			faketime.Test(t, func(t *testing.T) {
				c := seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
					cfg.Routes = []coord.Route{
						{Prefix: "/locks", Tier: coord.TierReadonly, MaxStaleness: maxStaleness}}
				}))
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				leader := c.Leader()
				slow := (leader + 1) % 3
				clients := laggingClients{callTimer{t, c.Node(slow)}, ctx, c.Node(leader)}
				clients.check(data.Put(ctx, clients.current, "/locks", nil))
				if place == "agent" {
					clients.client = c.Agent(c.AddAgent(func(cfg *agent.Config) {
						cfg.Members = []string{net.JoinHostPort(c.Host(slow), "7400")}
						cfg.Mirror = []string{"/locks"}
					}))
				}
				clients.check(clients.client.Session(ctx))
				network := c.Network(0).(*clustertest.Machine).Net
				for _, from := range []int{leader, (leader + 2) % 3} {
					network.SetLinkDelay(c.Host(from), c.Host(slow), replicaLag, replicaLag)
				}
				time.Sleep(time.Second)
				f(clients)
			})
		})
	}
}

// start runs call in the background. The returned function waits for its success.
func (c laggingClients) start(call func() error) (finished <-chan error, wait func()) {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return result, func() {
		c.Helper()
		c.check(nil, <-result)
	}
}

// expectBlocked is like start for a call that must not finish yet.
func (c laggingClients) expectBlocked(name string, call func() error) (wait func()) {
	c.Helper()
	finished, wait := c.start(call)
	select {
	case err := <-finished:
		c.Fatalf("%s = %v, want it to block", name, err)
	case <-time.After(5 * replicaLag):
	}
	return wait
}

func TestLocksOnReadonlyRouteExcludeLaggingClient(t *testing.T) {
	// The lagging member always exceeds the second limit.
	for _, maxStaleness := range []time.Duration{0, replicaLag / 2} {
		t.Run(maxStaleness.String(), func(t *testing.T) {
			withLaggingClient(t, maxStaleness, func(c laggingClients) {
				c.checkMutex()
				c.checkSemaphore()
			})
		})
	}
}

func (c laggingClients) checkMutex() {
	const path = "/locks/mutex"
	first, err := lock.New(c.current, path).Acquire(c.ctx)
	c.check(nil, err)
	c.check(lock.NewLease(c.client, path, time.Minute).Holder(c.ctx))
	var second *lock.Held
	acquired := c.expectBlocked("Acquire of a held lock", func() (err error) {
		second, err = lock.New(c.client, path).Acquire(c.ctx)
		return err
	})
	c.check(nil, first.Release(c.ctx))
	released := time.Now()
	acquired()
	if waited := time.Since(released); waited > 2*replicaLag {
		c.Errorf("the handover took %v, want only the lag of %v", waited, replicaLag)
	}
	c.check(nil, second.Release(c.ctx))

	first, err = lock.New(c.current, path).Acquire(c.ctx)
	c.check(nil, err)
	if _, err := lock.New(c.client, path).TryAcquire(c.ctx); !errors.Is(err, lock.ErrHeld) {
		c.Errorf("TryAcquire of a held lock = %v, want ErrHeld", err)
	}
	c.check(nil, first.Release(c.ctx))
	second, err = lock.New(c.client, path).TryAcquire(c.ctx)
	c.check(nil, err)
	c.check(nil, second.Release(c.ctx))
}

func (c laggingClients) checkSemaphore() {
	const path = "/locks/semaphore"
	held, err := lock.NewSemaphore(c.current, path, 2).Acquire(c.ctx, 2)
	c.check(nil, err)
	acquired := c.expectBlocked("Acquire without a free permit", func() error {
		return errorOf(lock.NewSemaphore(c.client, path, 2).Acquire(c.ctx, 1))
	})
	c.check(nil, held.Release(c.ctx))
	acquired()
}

func TestFreeMutexOnReadonlyRouteTakesOneWrite(t *testing.T) {
	withLaggingClient(t, 0, func(c laggingClients) {
		c.check(lock.New(c.client, "/locks/first").Acquire(c.ctx)) // records the session
		time.Sleep(time.Second)
		start := time.Now()
		c.check(lock.New(c.client, "/locks/new/mutex").Acquire(c.ctx))
		if took := time.Since(start); took >= 2*replicaLag {
			c.Errorf("Acquire took %v, want one delayed response of %v", took, replicaLag)
		}
	})
}

func TestBarriersOnReadonlyRouteHoldLaggingClient(t *testing.T) {
	withLaggingClient(t, 0, func(c laggingClients) {
		near, far := lock.NewBarrier(c.current, path), lock.NewBarrier(c.client, path)
		c.check(nil, near.Create(c.ctx))
		passed := c.expectBlocked("Wait at a new barrier", func() error { return far.Wait(c.ctx) })
		c.check(nil, near.Remove(c.ctx))
		passed()
		c.check(nil, near.Create(c.ctx))
		c.check(nil, far.Remove(c.ctx))
		c.check(nil, near.Wait(c.ctx))

		var inside *lock.Inside
		entered := c.expectBlocked("Enter as the first participant", func() (err error) {
			inside, err = lock.NewDoubleBarrier(c.client, "/locks/double", 2).Enter(c.ctx)
			return err
		})
		other, err := lock.NewDoubleBarrier(c.current, "/locks/double", 2).Enter(c.ctx)
		c.check(nil, err)
		entered()
		left := c.expectBlocked("Leave before the other", func() error { return inside.Leave(c.ctx) })
		c.check(nil, other.Leave(c.ctx))
		left()
	})
}

func TestCounterOnReadonlyRouteIsCurrentAtLaggingClient(t *testing.T) {
	withLaggingClient(t, 0, func(c laggingClients) {
		near, far := lock.NewCounter(c.current, path), lock.NewCounter(c.client, path)
		c.check(near.Add(c.ctx, 1))
		if n, err := far.Get(c.ctx); n != 1 || err != nil {
			c.Errorf("Get = %d, %v; want 1", n, err)
		}
		c.check(near.Add(c.ctx, 1))
		for n, err := range far.Watch(c.ctx) {
			if n != 2 || err != nil {
				c.Errorf("first value of Watch = %d, %v; want 2", n, err)
			}
			break
		}
		c.check(near.Add(c.ctx, 1))
		if n, err := far.Add(c.ctx, 1); n != 4 || err != nil {
			c.Errorf("Add = %d, %v; want 4", n, err)
		}
	})
}

func TestElectionOnReadonlyRouteIsCurrentAtLaggingClient(t *testing.T) {
	withLaggingClient(t, 0, func(c laggingClients) {
		near, far := lock.NewElection(c.current, path), lock.NewElection(c.client, path)
		leading, err := near.Campaign(c.ctx, []byte("a"))
		c.check(nil, err)
		if l, err := far.Leader(c.ctx); l.Token != leading.Token() || err != nil {
			c.Errorf("Leader = %+v, %v; want token %d", l, err, leading.Token())
		}
		c.check(nil, leading.SetData(c.ctx, []byte("b")))
		for l, err := range far.Observe(c.ctx) {
			if string(l.Data) != "b" || err != nil {
				c.Errorf("first leader of Observe = %+v, %v; want the data b", l, err)
			}
			break
		}
		c.check(nil, leading.Resign(c.ctx))
		if l, err := far.Leader(c.ctx); !errors.Is(err, lock.ErrNoLeader) {
			c.Errorf("Leader after Resign = %+v, %v; want ErrNoLeader", l, err)
		}
	})
}

// A lock is often taken to read what its previous holder has written.
func TestCachedReadIsNotOlderThanRecipesRead(t *testing.T) {
	withLaggingClient(t, 0, func(c laggingClients) {
		c.check(data.Put(c.ctx, c.current, "/locks/value", []byte("new")))
		c.check(lock.NewCounter(c.current, path).Add(c.ctx, 1))
		c.check(lock.NewCounter(c.client, path).Get(c.ctx))
		v, err := c.client.Tier().Read(c.ctx, tiers.Query{Path: "/locks/value", Want: tiers.WantData})
		if string(v.Data) != "new" || err != nil {
			c.Errorf("read after Counter.Get = %q, %v; want the earlier write", v.Data, err)
		}
	})
}
