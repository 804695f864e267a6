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
	c := coordtest.NewCluster(t, 3, coordtest.Seed(1))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	var first int64
	var firstErr error
	var worker sync.WaitGroup
	worker.Go(func() {
		first, firstErr = Issue(ctx, c.Node(0), slowStore{store, 30 * time.Second})
	})
	time.Sleep(time.Second) // worker 0 holds the lock and has sent its write

	c.Isolate(0)
	second, err := Issue(ctx, c.Node(1), store) // waits until worker 0's session expires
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
