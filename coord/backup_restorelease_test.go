package coord

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// newRestoreCluster returns a cluster, a backup of it, and a lock held at its last follower.
func newRestoreCluster(t *testing.T, w *testNetwork) (*podCluster, []byte, *lock.Held) {
	c := newPodCluster(w, 3, "plain")
	c.awaitRecovery()
	holder := c.node(c.followers()[1])
	raw := backup(t, holder)
	held, err := lock.New(holder, "/locks/a").Acquire(t.Context())
	failOnError(t, err)
	return c, raw, held
}

func TestRestoreWaitsForLeaseOfPartitionedLockHolder(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"leader", "follower"} {
		t.Run(at, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				c, raw, held := newRestoreCluster(t, w)
				leader, followers := c.Leader(), c.followers()
				c.Net().Partition(
					[]string{c.Host(followers[1])}, []string{c.Host(leader), c.Host(followers[0])})
				n := c.node(leader)
				if at == "follower" {
					n = c.node(followers[0])
				}
				_, err := n.Restore(t.Context(), bytes.NewReader(raw))
				failOnError(t, err)
				_, err = lock.New(n, "/locks/a").Acquire(t.Context())
				failOnError(t, err)
				if held.Context().Err() == nil {
					t.Error("the lock has two holders")
				}
				c.Net().Heal()
			})
		})
	}
}

// Connected clients keep renewing their sessions and opening new ones. Any of them could be
// partitioned at the last moment, so no lease may be valid when the restore ends its session.
func TestRestoreExpiresNoSessionWithValidLease(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c := newPodCluster(w, 3, "plain")
		c.awaitRecovery()
		n := c.node(c.followers()[0])
		raw := backup(t, n)
		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer cancel()
		own := func(path string) {
			expired := make(chan time.Time, 1)
			l, err := n.Sessions().Open(ctx, 8*time.Second, func(error) { expired <- time.Now() })
			if err != nil {
				return
			}
			txn := tiers.Txn{Session: l.ID, Ops: []tiers.Op{create(path, tiers.Ephemeral)}}
			if _, err := tiers.Do(ctx, n.Tier(), txn); err != nil {
				return
			}
			var deadline time.Time
			for ctx.Err() == nil {
				n.Sessions().Touch(l.ID)
				if d := n.member().sessions.SafeUntil(l.ID); d.After(deadline) {
					deadline = d
				}
				select {
				case at := <-expired:
					if at.Before(deadline) {
						t.Errorf("%s was deleted %v before its lease ended", path, deadline.Sub(at))
					}
					return
				case <-time.After(100 * time.Millisecond):
				}
			}
		}
		for i := range 8 {
			clients.Go(func() {
				time.Sleep(time.Duration(i) * time.Second)
				own(fmt.Sprint("/owned-", i))
			})
		}
		time.Sleep(1500 * time.Millisecond)
		done, err := n.Restore(ctx, bytes.NewReader(raw))
		if err != nil || done.Ended != 2 {
			t.Errorf("Restore = %+v, %v; want 2 ended sessions", done, err)
		}
		time.Sleep(time.Second)
	})
}

// A restore that fails during its wait changes nothing, and leases are renewed again.
func TestRestoreAbortedWhileWaitingForLeasesChangesNothing(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	for fault, want := range map[string]error{
		"canceled": tiers.ErrUnknownOutcome, "leader lost": ErrNotRestored,
	} {
		t.Run(fault, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				c, raw, held := newRestoreCluster(t, w)
				leader, n := c.Leader(), c.node(c.followers()[0])
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				result := make(chan error, 1)
				go func() {
					_, err := n.Restore(ctx, bytes.NewReader(raw))
					result <- err
				}()
				if time.Sleep(time.Second); fault == "canceled" {
					cancel()
				} else {
					c.kill(leader)
				}
				if err := <-result; !errors.Is(err, want) {
					t.Errorf("Restore returned %v, want %v", err, want)
				}
				time.Sleep(30 * time.Second)
				if err := context.Cause(held.Context()); err != nil {
					t.Errorf("the holder lost its lock: %v", err)
				}
				_, err := lock.New(n, "/locks/b").Acquire(t.Context())
				failOnError(t, err)
			})
		})
	}
}

func TestRestoreNowDoesNotWaitForVeryLongLeases(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 1, func(cfg *Config) { cfg.MaxSessionTimeout = time.Hour })
		defer c.close()
		n := c.members[0].current()
		raw := backup(t, n)
		l, err := n.Sessions().Open(t.Context(), time.Hour, func(error) {})
		failOnError(t, err)
		_, err = tiers.Do(t.Context(), n.Tier(),
			tiers.Txn{Session: l.ID, Ops: []tiers.Op{create("/owned", tiers.Ephemeral)}})
		failOnError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if done, err := n.RestoreNow(ctx, bytes.NewReader(raw)); err != nil || done.Ended != 1 {
			t.Errorf("RestoreNow = %+v, %v; want 1 ended session", done, err)
		}
	})
}
