package lock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

// A participant gives up its session during an outage, but the cluster keeps the session's znode
// for one more timeout afterwards.
func TestDoubleBarrierCountsParticipantOnceAfterOutage(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		entered := make(chan error, 1)
		go func() {
			_, err := lock.NewDoubleBarrier(c.Node(0), "/locks/barrier", 2).Enter(ctx)
			entered <- err
		}()
		<-time.After(time.Second)
		c.Partition([]int{0}, []int{1}, []int{2})
		<-time.After(15 * time.Second)
		c.Heal()
		if err := <-entered; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Enter of one of two participants = %v, want DeadlineExceeded", err)
		}
	})
}

// Enter returns at its deadline, while its znode is still being deleted.
func TestDoubleBarrierCountsRetryingParticipantOnce(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3)
		a := c.AddAgent()
		barrier := lock.NewDoubleBarrier(c.Agent(a), "/locks/barrier", 2)
		retryUntil := func(end time.Time) {
			for time.Now().Before(end) {
				ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
				_, err := barrier.Enter(ctx)
				cancel()
				if err == nil {
					t.Fatal("Enter of one of two participants succeeded")
				}
			}
		}
		for range 3 {
			retryUntil(time.Now().Add(3 * time.Second))
			time.AfterFunc(100*time.Millisecond, func() { c.Isolate(a) })
			retryUntil(time.Now().Add(4 * time.Second))
			c.Heal()
		}
		retryUntil(time.Now().Add(3 * time.Second))
	})
}
