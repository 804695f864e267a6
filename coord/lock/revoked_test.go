package lock_test

import (
	"context"
	"errors"
	"iter"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// revokeAll denies every client access to the subtree at path, children first.
func revokeAll(c callTimer, path string) {
	c.Helper()
	view, err := c.client.Tier().Read(c.Context(),
		tiers.Query{Path: path, Want: tiers.WantChildren, Fresh: true})
	c.check(nil, err)
	for _, name := range view.Children {
		revokeAll(c, path+"/"+name)
	}
	acl := []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "other:x"}}}
	c.check(tiers.Do(c.Context(), c.client.Tier(), tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpSetACL, Path: path, ACL: acl, Version: tiers.AnyVersion}}}))
}

// lastError consumes an iterator, and returns the error that ends it.
func lastError[T any](all iter.Seq2[T, error]) (err error) {
	for _, err = range all {
	}
	return err
}

// blockedCalls returns a call of each waiting recipe below dir, after making sure that it blocks.
func blockedCalls(ctx context.Context, c callTimer, dir string) map[string]func() error {
	mutex, rw := lock.New(c.client, dir+"/mutex"), lock.NewRW(c.client, dir+"/rw")
	lease := lock.NewLease(c.client, dir+"/lease", time.Hour)
	election := lock.NewElection(c.client, dir+"/election")
	semaphore := lock.NewSemaphore(c.client, dir+"/semaphore", 1)
	barrier, counter := lock.NewBarrier(c.client, dir+"/barrier"), lock.NewCounter(c.client, dir+"/n")
	empty := lock.NewDoubleBarrier(c.client, dir+"/empty", 2)
	entered := lock.NewDoubleBarrier(c.client, dir+"/entered", 2)
	c.check(mutex.Acquire(ctx))
	c.check(rw.Lock(ctx))
	c.check(lease.Acquire(ctx, nil))
	c.check(election.Campaign(ctx, nil))
	c.check(semaphore.Acquire(ctx, 1))
	c.check(nil, barrier.Create(ctx))
	c.check(counter.Add(ctx, 1))
	other := make(chan error, 1)
	go func() { other <- errorOf(entered.Enter(ctx)) }()
	inside, err := entered.Enter(ctx)
	c.check(nil, errors.Join(err, <-other))
	return map[string]func() error{
		"Mutex.Acquire":       func() error { return errorOf(mutex.Acquire(ctx)) },
		"RWMutex.RLock":       func() error { return errorOf(rw.RLock(ctx)) },
		"Lease.Acquire":       func() error { return errorOf(lease.Acquire(ctx, nil)) },
		"Election.Campaign":   func() error { return errorOf(election.Campaign(ctx, nil)) },
		"Election.Observe":    func() error { return lastError(election.Observe(ctx)) },
		"Semaphore.Acquire":   func() error { return errorOf(semaphore.Acquire(ctx, 1)) },
		"Barrier.Wait":        func() error { return barrier.Wait(ctx) },
		"Counter.Watch":       func() error { return lastError(counter.Watch(ctx)) },
		"DoubleBarrier.Enter": func() error { return errorOf(empty.Enter(ctx)) },
		"Inside.Leave":        func() error { return inside.Leave(ctx) },
	}
}

func TestRevokedWaiterFailsWithErrNoAuth(t *testing.T) {
	for _, place := range []string{"member", "agent"} {
		for _, dir := range []string{"/locks/app", "/config/app"} {
			t.Run(place+dir, func(t *testing.T) {
				t.Parallel()
				faketime.Test(t, func(t *testing.T) {
					cluster := seeded.NewCluster(t, 1)
					var client strata.Client = cluster.Node(0)
					if place == "agent" {
						client = cluster.Agent(cluster.AddAgent())
					}
					checkRevokedWaiters(callTimer{t, client}, dir)
				})
			})
		}
	}
}

func checkRevokedWaiters(c callTimer, dir string) {
	ctx, cancel := context.WithTimeout(c.Context(), 2*time.Minute)
	defer cancel()
	results := make(map[string]chan error)
	for name, call := range blockedCalls(ctx, c, dir) {
		result := make(chan error, 1)
		results[name] = result
		go func() { result <- call() }()
	}
	time.Sleep(time.Second)
	for name, result := range results {
		if len(result) > 0 {
			c.Errorf("%s returned before the revocation", name)
		}
	}
	revokeAll(c, dir)
	for name, result := range results {
		if err := <-result; !errors.Is(err, tiers.ErrNoAuth) {
			c.Errorf("%s = %v, want ErrNoAuth", name, err)
		}
	}
	if ctx.Err() != nil {
		c.Error("a waiter returned only at its deadline")
	}
}
