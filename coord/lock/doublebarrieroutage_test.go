package lock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// A participant gives up its session during an outage, but the cluster keeps the session's znode
// for one more timeout afterwards.
func TestDoubleBarrierCountsParticipantOnceAfterOutage(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 3)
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
