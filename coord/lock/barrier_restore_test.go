//go:build integration || long

package lock_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

func TestBarrierBlocksWaitersAfterRestoreOfEarlierBarrier(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := seeded.NewCluster(t, 1).Node(0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		barrier := lock.NewBarrier(n, path)
		noError(t, barrier.Create(ctx))
		var backup bytes.Buffer
		_, err := n.Backup(ctx, &backup, false)
		noError(t, err)

		noError(t, barrier.Remove(ctx))
		noError(t, barrier.Create(ctx))
		done := make(chan error, 1)
		go func() { done <- barrier.Wait(ctx) }()
		<-time.After(time.Second)

		_, err = n.Restore(ctx, &backup)
		noError(t, err)
		if err := <-done; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Wait for a restored barrier = %v, want DeadlineExceeded", err)
		}
	})
}
