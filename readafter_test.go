package strata_test

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"sync"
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

// cachedValue is on the readonly route, so agents serve it from their caches.
const cachedValue = "/config/app/value"

// fastLinks makes a few requests take less time than the pause between two updates of a cache.
func fastLinks(c *coordtest.Cluster) { c.SetLatency(10*time.Microsecond, 20*time.Microsecond) }

// cacheValue makes client cache cachedValue, and lets that cache catch up.
func cacheValue(t *testing.T, client strata.Client) {
	t.Helper()
	for range 2 {
		if _, _, err := data.Get(t.Context(), client, cachedValue); err != nil {
			t.Fatalf("get %s: %v", cachedValue, err)
		}
	}
	<-time.After(time.Second)
}

// putAfterSibling sets cachedValue while the feed of its subtree pauses after another change.
func putAfterSibling(t *testing.T, client strata.Client, value string) {
	t.Helper()
	for _, path := range []string{"/config/app/sibling", cachedValue} {
		if _, err := data.Put(t.Context(), client, path, []byte(value)); err != nil {
			t.Fatalf("put %s: %v", path, err)
		}
	}
}

func wantValue(t *testing.T, client strata.Client, want string) {
	t.Helper()
	if got, _, err := data.Get(t.Context(), client, cachedValue); string(got) != want {
		t.Errorf("get %s = %q, %v, want %q", cachedValue, got, err, want)
	}
}

// handover is a recipe with which one client lets another continue.
type handover struct {
	// block makes wait block until the function that it returns is called.
	block func(ctx context.Context, c strata.Client, path string) (func(context.Context) error, error)
	wait  func(ctx context.Context, c strata.Client, path string) error
}

func holdWriteLock(
	ctx context.Context, c strata.Client, path string,
) (func(context.Context) error, error) {
	held, err := lock.NewRW(c, path).Lock(ctx)
	return func(ctx context.Context) error { return held.Release(ctx) }, err
}

func enterDoubleBarrier(ctx context.Context, c strata.Client, path string) error {
	_, err := lock.NewDoubleBarrier(c, path, 2).Enter(ctx)
	return err
}

var handovers = map[string]handover{
	"mutex": {holdWriteLock, func(ctx context.Context, c strata.Client, path string) error {
		_, err := lock.New(c, path).Acquire(ctx)
		return err
	}},
	"read lock": {holdWriteLock, func(ctx context.Context, c strata.Client, path string) error {
		_, err := lock.NewRW(c, path).RLock(ctx)
		return err
	}},
	"election": {holdWriteLock, func(ctx context.Context, c strata.Client, path string) error {
		_, err := lock.NewElection(c, path).Campaign(ctx, nil)
		return err
	}},
	"barrier": {
		func(ctx context.Context, c strata.Client, path string) (func(context.Context) error, error) {
			b := lock.NewBarrier(c, path)
			return b.Remove, b.Create(ctx)
		},
		func(ctx context.Context, c strata.Client, path string) error {
			return lock.NewBarrier(c, path).Wait(ctx)
		},
	},
	"double barrier": {
		func(_ context.Context, c strata.Client, path string) (func(context.Context) error, error) {
			return func(ctx context.Context) error { return enterDoubleBarrier(ctx, c, path) }, nil
		},
		enterDoubleBarrier,
	},
}

func TestWaiterReadsWritesThatPrecededHandover(t *testing.T) {
	onEachTopology(t, func(t *testing.T, top *topology) {
		fastLinks(top.Cluster)
		putAfterSibling(t, top.other, "")
		<-time.After(time.Second) // the first read is local, and nothing orders it after that write
		round := 0
		for name, h := range handovers {
			for _, dir := range []string{"/locks/", "/config/lock"} {
				round++
				path, value := dir+strconv.Itoa(round), name+" in "+dir
				release, err := h.block(t.Context(), top.other, path)
				if err != nil {
					t.Fatalf("%s: block: %v", value, err)
				}
				var waiter sync.WaitGroup
				waiter.Go(func() {
					if err := h.wait(t.Context(), top.app, path); err != nil {
						t.Errorf("%s: wait: %v", value, err)
					}
					wantValue(t, top.app, value)
				})
				cacheValue(t, top.app)
				putAfterSibling(t, top.other, value)
				if err := release(t.Context()); err != nil {
					t.Fatalf("%s: release: %v", value, err)
				}
				waiter.Wait()
			}
		}
	})
}

// With Role Auto, cluster operations bypass the agent through which the application reads.
func TestInstanceReadsResultOfClusterOperation(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const instances = 4 // one of them does not vote
		c := seeded.NewCluster(t, instances,
			coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Role = coord.Auto }))
		fastLinks(c)
		for i := range instances {
			ctx, node, other := t.Context(), c.Node(i), c.Node((i+1)%instances)
			putAfterSibling(t, other, "saved")
			var backup bytes.Buffer
			if _, err := other.Backup(ctx, &backup, false); err != nil {
				t.Fatalf("back up: %v", err)
			}
			putAfterSibling(t, other, "changed")
			cacheValue(t, node)
			options := coord.SubtreeOptions{Path: "/config/app", Overwrite: true}
			if _, err := node.RestoreSubtree(ctx, &backup, options); err != nil {
				t.Fatalf("restore the subtree: %v", err)
			}
			wantValue(t, node, "saved")

			cacheValue(t, node)
			putAfterSibling(t, other, "again")
			op := tiers.Op{Kind: tiers.OpSetData, Path: cachedValue, Data: []byte("looked up"),
				Version: tiers.AnyVersion}
			r, err := tiers.Do(ctx, other.Tier(), tiers.Txn{Ops: []tiers.Op{op}})
			o, lookupErr := node.Outcome(ctx, r.Write)
			if err := errors.Join(err, lookupErr); err != nil || o.Fate != tiers.FateApplied {
				t.Fatalf("outcome = %v, %v, want applied", o.Fate, err)
			}
			wantValue(t, node, "looked up")
		}
	})
}
