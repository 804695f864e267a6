package lock_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// This example shows that a lock excludes other contenders, and that each grant has a higher
// fencing token than the previous one.
func Example() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	sessions := memtier.NewSessions(tree, time.Second, time.Minute)
	defer sessions.Stop()
	s, err := session.Open(ctx, sessions.Tier(), sessions, time.Minute)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close(ctx)

	nightly := lock.New(s, "/locks/nightly")
	first, err := nightly.Acquire(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	_, err = nightly.TryAcquire(ctx)
	fmt.Println("second contender is rejected:", errors.Is(err, lock.ErrHeld))
	if err := first.Release(ctx); err != nil {
		fmt.Println(err)
		return
	}

	second, err := nightly.Acquire(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer second.Release(ctx)
	fmt.Println("token increased:", second.Token() > first.Token())
	// Output:
	// second contender is rejected: true
	// token increased: true
}

// The function runs again after each loss of the leadership, until it returns while leading.
func ExampleElection_Run() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	sessions := memtier.NewSessions(tree, time.Second, time.Minute)
	defer sessions.Stop()
	s, err := session.Open(ctx, sessions.Tier(), sessions, time.Minute)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close(ctx)

	election := lock.NewElection(s, "/locks/scheduler")
	err = election.Run(ctx, []byte("worker-1"), func(ctx context.Context, l *lock.Leadership) error {
		fmt.Println("leading")
		return writeTo(ctx, "jobs", l.Token()) // ctx is canceled if the leadership is lost
	})
	fmt.Println("finished:", err)
	// Output:
	// leading
	// finished: <nil>
}
