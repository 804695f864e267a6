package lock_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// The holder is on the Raft leader, which is then partitioned. Its context is canceled before
// another member acquires the lock, and it can acquire the lock again after the partition heals.
func TestLockFailsOverFromPartitionedLeader(t *testing.T) {
	withRealMembers(t, func(t *testing.T, nodes []*coord.Node, network *simnet.Net) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		holder := 0
		for i, n := range nodes {
			if n.Status().Leader == n.Name() {
				holder = i
			}
		}
		others := []int{(holder + 1) % 3, (holder + 2) % 3}
		held, err := lock.New(nodes[holder], path).Acquire(ctx)
		if err != nil {
			t.Fatal(err)
		}

		network.Partition([]string{ip(holder)}, []string{ip(others[0]), ip(others[1])})
		next, err := lock.New(nodes[others[0]], path).Acquire(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if held.Context().Err() == nil {
			t.Error("two holders: the partitioned holder's context is not canceled")
		}
		if cause := context.Cause(held.Context()); !errors.Is(cause, tiers.ErrSessionExpired) {
			t.Errorf("cause = %v, want ErrSessionExpired", cause)
		}
		if next.Token() <= held.Token() {
			t.Errorf("token %d after %d, want a higher token", next.Token(), held.Token())
		}
		if err := held.Release(ctx); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("Release of a lock that was lost = %v, want ErrSessionExpired", err)
		}

		network.Heal()
		release(t, next)
		again, err := lock.New(nodes[holder], path).Acquire(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if again.Token() <= next.Token() {
			t.Errorf("token %d after %d, want a higher token", again.Token(), next.Token())
		}
		release(t, again)
	})
}

func ip(member int) string { return fmt.Sprintf("10.0.0.%d", member+1) }
