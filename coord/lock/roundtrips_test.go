package lock_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

const roundTrip = 50 * time.Millisecond

// callTimer measures the calls of one client in round trips.
type callTimer struct {
	*testing.T
	client strata.Client
}

func (c callTimer) check(_ any, err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// expect checks that a call takes at most the given number of round trips, and returns its number.
func (c callTimer) expect(name string, trips int, call func() error) int {
	c.Helper()
	time.Sleep(437 * time.Millisecond)
	start := time.Now()
	c.check(nil, call())
	got := float64(time.Since(start)) / float64(roundTrip)
	c.Logf("%s: %.1f", name, got)
	if got > float64(trips)+0.3 {
		c.Errorf("%s took %.1f round trips, want at most %d", name, got, trips)
	}
	return int(got + 0.5)
}

// expectGrant is like expect for an acquisition, which it then releases.
func (c callTimer) expectGrant(name string, trips int, acquire func() (*lock.Held, error)) {
	c.Helper()
	var held *lock.Held
	c.expect(name, trips, func() (err error) { held, err = acquire(); return err })
	c.check(nil, held.Release(c.Context()))
}

func errorOf[T any](_ T, err error) error { return err }

// Every link has the same latency. A linearizable read is allowed one round trip more than a write,
// because it may have to wait for a ReadIndex round that is in flight.
func TestRoundTripsOfEverydayCalls(t *testing.T) {
	for place, p := range map[string]struct{ write, toMember int }{
		"leader": {1, 0}, "follower": {2, 0}, "agent": {3, 1},
	} {
		t.Run(place, func(t *testing.T) {
			t.Parallel()
			faketime.Test(t, func(t *testing.T) {
				c := seeded.NewCluster(t, 3)
				clients := map[string]strata.Client{"agent": c.Agent(c.AddAgent())}
				c.SetLatency(roundTrip/2, roundTrip/2)
				time.Sleep(5 * time.Second)
				clients["leader"], clients["follower"] = c.Node(c.Leader()), c.Node((c.Leader()+1)%3)
				timer := callTimer{t, clients[place]}
				// The first write also connects a follower to the leader. An agent's write takes
				// one round trip less if its member is the leader.
				timer.check(data.Put(t.Context(), timer.client, "/", nil))
				write := timer.expect("one write", p.write, func() error {
					return errorOf(data.Put(t.Context(), timer.client, "/", nil))
				})
				timer.expectWrites(write, p.toMember)
				timer.expectLocks(write, p.toMember)
				timer.expectRegistrations(write, p.toMember)
			})
		})
	}
}

func (c callTimer) expectWrites(write, toMember int) {
	ctx, value := c.Context(), []byte("x")
	put := func(path string, opts ...data.Option) func() error {
		return func() error { return errorOf(data.Put(ctx, c.client, path, value, opts...)) }
	}
	c.expect("Put, new parents", write, put("/app/a/b"))
	c.expect("Put, existing znode", write, put("/app/a/b"))
	c.expect("Put, new znode", write, put("/app/a/c"))
	c.expect("Put, new TTL znode", write+toMember, put("/app/t/t", data.TTL(time.Hour)))
	c.expect("Put, existing TTL znode", write+toMember, put("/app/t/t", data.TTL(time.Hour)))
	c.expect("Put, IfMissing", write, put("/app/m/m", data.IfMissing()))
	c.expect("Put, readonly route", write, put("/config/a/b"))
	c.expect("Put, eventual route", toMember, put("/services/a/b"))
	c.expect("Create, new parents", write, func() error {
		_, _, err := data.Create(ctx, c.client, "/jobs/new/", value, data.Sequential())
		return err
	})
	for _, name := range []string{"Update, new parents", "Update, existing znode"} {
		c.expect(name, 2*write+1, func() error {
			return errorOf(data.Update(ctx, c.client, "/app/u/v",
				func([]byte, bool) ([]byte, error) { return value, nil }))
		})
	}
	c.expect("Txn, new parents", write, func() error {
		txn := new(data.Txn).Put("/app/a/b", value).Put("/app/x/y", value).Create("/app/z/z", value)
		return errorOf(txn.Commit(ctx, c.client))
	})
}

func (c callTimer) expectLocks(write, toMember int) {
	ctx := c.Context()
	mutex := func(path string) func() (*lock.Held, error) {
		return func() (*lock.Held, error) { return lock.New(c.client, path).Acquire(ctx) }
	}
	c.expectGrant("Acquire, new session", write+toMember, mutex("/locks/first"))
	c.expectGrant("Acquire, used lock", write, mutex("/locks/first"))
	c.expectGrant("Acquire, new lock", write, mutex("/locks/orders/1"))
	c.expectGrant("TryAcquire, new lock", 2*write+1, func() (*lock.Held, error) {
		return lock.New(c.client, "/locks/try/1").TryAcquire(ctx)
	})
	c.expectGrant("Campaign", write, func() (*lock.Held, error) {
		leadership, err := lock.NewElection(c.client, "/elections/e").Campaign(ctx, nil)
		c.check(nil, err)
		return leadership.Held, nil
	})
	rw := lock.NewRW(c.client, "/locks/rw")
	c.check(rw.RLock(ctx))
	c.expectGrant("RLock, other readers", write, func() (*lock.Held, error) { return rw.RLock(ctx) })
	for layout, opts := range map[string][]lock.Option{"kazoo": nil, "Curator": {lock.CuratorNames()}} {
		s := lock.NewSemaphore(c.client, "/semaphores/"+layout, 5, opts...)
		acquire := func() (*lock.Held, error) { return s.Acquire(ctx, 2) }
		c.expectGrant("new semaphore, "+layout, 2*write, acquire)
		c.check(acquire())
		c.expectGrant("semaphore with a free permit, "+layout, 2*write, acquire)
		held, err := s.Acquire(ctx, 3)
		c.check(held, err)
		c.expect("release of several permits, "+layout, write, func() error { return held.Release(ctx) })
	}
	granted := make(chan *lock.Held, 4)
	for range cap(granted) {
		go func() { held, _ := mutex("/locks/queue")(); granted <- held }()
	}
	held := <-granted
	for range cap(granted) - 1 {
		c.expect("handover", write, func() error {
			released := make(chan error, 1)
			go func(previous *lock.Held) { released <- previous.Release(ctx) }(held)
			held = <-granted
			return <-released
		})
	}
}

func (c callTimer) expectRegistrations(write, toMember int) {
	register := func(name string, trips int, dir, addr string) {
		var r *discovery.Registration
		c.expect(name, trips, func() (err error) {
			r, err = discovery.Register(c.Context(), c.client, dir, discovery.Instance{Addr: addr})
			return err
		})
		c.Cleanup(r.Abandon)
	}
	register("Register, new service", 2*toMember, "/services/shop/web", "a:1")
	register("Register, existing service", toMember, "/services/shop/web", "b:1")
	register("Register, new service on a strong route", write, "/apps/shop/web", "a:1")
}

// Each waiter joins the queue, is granted the lock and releases it. Every tenth contender instead
// leaves early, which makes its successor list the queue.
func TestBytesPerAcquisitionDoNotGrowWithQueue(t *testing.T) {
	const maxBytes = 1500
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		index := c.AddAgent()
		network, agent := c.Network(index).(*clustertest.Machine).Net, c.Agent(index)
		traffic := func() int64 { return network.Sent(c.Host(0)) + network.Sent(c.Host(index)) }
		sizes := []int{100, longtest.PickQuick(300, 1000)}
		for _, waiters := range longtest.Pick(sizes, append(sizes, 10000)) {
			mutex, before := lock.New(agent, fmt.Sprint("/locks/", waiters)), traffic()
			first, err := mutex.Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			impatient, leave := context.WithCancel(t.Context())
			var work sync.WaitGroup
			for i := range waiters {
				ctx := t.Context()
				if i%10 == 5 {
					ctx = impatient
				}
				work.Go(func() {
					held, err := mutex.Acquire(ctx)
					if err == nil {
						err = held.Release(ctx)
					}
					if err != nil && ctx.Err() == nil {
						t.Error(err)
					}
				})
			}
			time.Sleep(3 * time.Second)
			leave()
			time.Sleep(time.Second)
			if err := first.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			work.Wait()
			got := (traffic() - before) / int64(waiters)
			t.Logf("%d waiters: %d bytes per acquisition", waiters, got)
			if got > maxBytes {
				t.Errorf("%d waiters: %d bytes per acquisition, want at most %d", waiters, got, maxBytes)
			}
		}
	})
}
