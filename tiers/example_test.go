package tiers_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// This example creates a znode and updates it with compare-and-set. It uses an in-memory tier; an
// application gets its tier from the Tier method of a coord.Node or an agent.Agent.
func Example() {
	ctx := context.Background()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()

	create := tiers.Op{Kind: tiers.OpCreate, Path: "/mode", Data: []byte("on"), ACL: tiers.OpenACL}
	if _, err := tiers.Do(ctx, tier, tiers.Txn{Ops: []tiers.Op{create}}); err != nil {
		log.Fatal(err)
	}
	v, err := tier.Read(ctx, tiers.Query{Path: "/mode", Want: tiers.WantData})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("data %q, version %d\n", v.Data, v.Stat.Version)

	// The update succeeds only while the znode has the version that was read.
	update := tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpSetData, Path: "/mode", Data: []byte("off"), Version: v.Stat.Version},
	}}
	_, err = tiers.Do(ctx, tier, update)
	fmt.Println("first update failed:", err != nil)
	_, err = tiers.Do(ctx, tier, update)
	fmt.Println("second update conflicts:", errors.Is(err, tiers.ErrBadVersion))
	// Output:
	// data "on", version 0
	// first update failed: false
	// second update conflicts: true
}

// changeSignal is a Watcher that signals a channel without blocking.
type changeSignal chan tiers.Event

func (c changeSignal) Notify(e tiers.Event) {
	select {
	case c <- e:
	default: // an unread event is already pending
	}
}

// A watch that is set by a read reports the first change after that read.
func ExampleWatcher() {
	ctx := context.Background()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()

	changed := make(changeSignal, 1)
	_, err := tier.Read(ctx, tiers.Query{
		Path: "/ready", Want: tiers.WantStat,
		Watch: &tiers.WatchSpec{Watcher: changed, Scope: tiers.ScopeData},
	})
	fmt.Println("missing:", errors.Is(err, tiers.ErrNoNode))

	create := tiers.Op{Kind: tiers.OpCreate, Path: "/ready", ACL: tiers.OpenACL}
	if _, err := tiers.Do(ctx, tier, tiers.Txn{Ops: []tiers.Op{create}}); err != nil {
		log.Fatal(err)
	}
	event := <-changed
	fmt.Println(event.Type, event.Path)
	// Output:
	// missing: true
	// NodeCreated /ready
}
