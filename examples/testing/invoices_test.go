package invoices

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/coordtest"
)

var unfenced = flag.Bool("unfenced", false, "test the store without a fencing check, which fails")

func newStore() Store {
	if *unfenced {
		return new(UnfencedStore)
	}
	return NewFencedStore()
}

// slowStore delays each Save on its way to the database. Canceling the context cannot recall a
// request that has been sent.
type slowStore struct {
	Store
	delay time.Duration
}

func (s slowStore) Save(ctx context.Context, token, number int64) error {
	time.Sleep(s.delay)
	return s.Store.Save(context.WithoutCancel(ctx), token, number)
}

var errDuplicate = errors.New("duplicate invoice number")

// issueAcrossPartition isolates a worker while its write is in flight, and lets another take over.
func issueAcrossPartition(t *testing.T, store Store) error {
	c := coordtest.NewCluster(t, 3)
	var first int64
	var firstErr error
	var worker sync.WaitGroup
	worker.Go(func() {
		first, firstErr = Issue(t.Context(), c.Node(0), slowStore{store, 30 * time.Second})
	})
	time.Sleep(time.Second) // worker 0 holds the lock and has sent its write

	c.Isolate(0)
	second, err := Issue(t.Context(), c.Node(1), store) // waits until worker 0's session expires
	c.Heal()
	worker.Wait()

	if err == nil && firstErr == nil && first == second {
		return fmt.Errorf("%w %d", errDuplicate, first)
	}
	return err
}

func TestPartitionedWorkerIssuesNoDuplicate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := issueAcrossPartition(t, newStore()); err != nil {
			t.Error(err)
		}
	})
}

func TestMissingFencingCheckIsCaught(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := issueAcrossPartition(t, new(UnfencedStore)); !errors.Is(err, errDuplicate) {
			t.Errorf("got %v, want a duplicate", err)
		}
	})
}

func TestWorkersIssueNoDuplicatesUnderRandomFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, 3, coordtest.Seed(1))
		store := slowStore{newStore(), 5 * time.Second}
		var issued sync.Map
		for i := range 3 {
			c.Go(i, func(ctx context.Context) {
				for ctx.Err() == nil {
					if number, err := Issue(ctx, c.Node(i), store); err != nil {
						time.Sleep(time.Second)
					} else if _, seen := issued.LoadOrStore(number, true); seen {
						t.Errorf("%v %d", errDuplicate, number)
					}
				}
			})
		}
		c.RandomFaults(time.Minute)
		if _, ok := issued.Load(int64(2)); !ok {
			t.Error("the workers made too little progress")
		}
	})
}
