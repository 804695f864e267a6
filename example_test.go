package strata_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// An error of one call can cancel another, as in an errgroup, but never becomes its result.
func Example_errors() {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	sessions := memtier.NewSessions(tree, time.Second, time.Minute)
	defer sessions.Stop()
	s, err := session.Open(ctx, sessions.Tier(), sessions, time.Minute) // or Client.NewSession
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close(ctx)

	_, _, missing := data.Get(ctx, s, "/jobs/17")
	fmt.Println("Get found no znode:", errors.Is(missing, strata.ErrNoNode))
	cancel(missing)

	stat, err := data.Put(ctx, s, "/results/16", nil)
	fmt.Println("Put was canceled:", errors.Is(err, missing), stat == strata.Stat{})
	fmt.Println("Put found no znode:", errors.Is(err, strata.ErrNoNode))
	// Output:
	// Get found no znode: true
	// Put was canceled: true true
	// Put found no znode: false
}

// The recipes accept a session in place of a client, for example to give a lock its own timeout.
func Example_session() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	sessions := memtier.NewSessions(tree, time.Second, time.Minute)
	defer sessions.Stop()
	s, err := session.Open(ctx, sessions.Tier(), sessions, time.Minute) // or Client.NewSession
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close(ctx)

	nightly := lock.New(s, "/locks/nightly")
	held, err := nightly.Acquire(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(held.Release(ctx), s.Close(ctx))
	_, err = nightly.Acquire(ctx)
	fmt.Println("closed:", errors.Is(err, strata.ErrClosed))
	// Output:
	// <nil> <nil>
	// closed: true
}
