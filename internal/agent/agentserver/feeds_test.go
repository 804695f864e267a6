package agentserver

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestBatchQueueAdmitsFeedsInOrderOfArrival(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		q := &batchQueue{turn: make(chan struct{}, 1)}
		b := &tiers.Batch{Changes: []tiers.Change{{Data: make([]byte, maxQueuedBatches/2)}}}
		const feeds, closed = 6, 3
		admitted := make(chan int, feeds)
		for i := range feeds {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() {
				_, err := q.admit(ctx, b)
				if err == nil {
					admitted <- i
				} else if i != closed || !errors.Is(err, context.Canceled) {
					t.Errorf("admit for feed %d: %v", i, err)
				}
			}()
			synctest.Wait()
			if i == closed {
				cancel()
			}
		}

		order := []int{0, 1, 2, 4, 5}
		for i, want := range order {
			synctest.Wait()
			if got, want := len(admitted), min(2, len(order)-i); got != want {
				t.Fatalf("%d batches are queued after %d releases, want %d", got, i, want)
			}
			if got := <-admitted; got != want {
				t.Fatalf("batch %d is from feed %d, want feed %d", i, got, want)
			}
			q.release(len(b.Encoded(nil)))
		}
		if size := q.size.Load(); size != 0 || len(q.turn) != 0 {
			t.Errorf("the empty queue has size %d and %d turns, want none", size, len(q.turn))
		}
	})
}
