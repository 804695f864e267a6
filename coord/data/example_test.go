package data_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// memNode is an in-memory tree for these examples. Applications use a *coord.Node or an agent.
type memNode struct{ tree tiers.Tier }

func (n memNode) Tier() tiers.Tier { return n.tree }

func Example() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}

	if _, err := data.Put(ctx, node, "/config/limits", []byte("100")); err != nil {
		fmt.Println(err)
		return
	}
	value, stat, err := data.Get(ctx, node, "/config/limits")
	fmt.Printf("%s, version %d, %v\n", value, stat.Version, err)

	_, _, err = data.Get(ctx, node, "/config/colour")
	fmt.Println(errors.Is(err, tiers.ErrNoNode), err)
	// Output:
	// 100, version 0, <nil>
	// true get /config/colour: znode does not exist
}

// A read-modify-write loop that does not overwrite concurrent updates.
func ExampleIfVersion() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}

	add := func(name string) error {
		for {
			value, stat, err := data.Get(ctx, node, "/config/users")
			condition := data.IfVersion(stat.Version)
			if errors.Is(err, tiers.ErrNoNode) {
				condition = data.IfMissing()
			} else if err != nil {
				return err
			}
			_, err = data.Put(ctx, node, "/config/users", append(value, name+" "...), condition)
			if !errors.Is(err, tiers.ErrBadVersion) && !errors.Is(err, tiers.ErrNodeExists) {
				return err
			}
		}
	}
	err := errors.Join(add("ann"), add("bob"))
	value, _, _ := data.Get(ctx, node, "/config/users")
	fmt.Printf("%s%v\n", value, err)
	// Output:
	// ann bob <nil>
}

func ExampleWatch() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}
	if _, err := data.Put(ctx, node, "/config/limits", []byte("100")); err != nil {
		fmt.Println(err)
		return
	}

	for event, err := range data.Watch(ctx, node, "/config", data.Recursive()) {
		if err != nil {
			fmt.Println(err)
			return
		}
		switch event.Kind {
		case data.Present:
			fmt.Printf("%s is %q\n", event.Path, event.Value)
		case data.Deleted:
			fmt.Println(event.Path, "was deleted")
		case data.Complete:
			fmt.Println("initial state complete")
			return // an application would stay in the loop to receive changes
		}
	}
	// Output:
	// /config is ""
	// /config/limits is "100"
	// initial state complete
}

// An index that applies whole groups of events never shows half of a transaction.
func ExampleWatch_index() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}

	index := make(map[string]string) // concurrent readers would need a lock
	var group []data.Event
	for event, err := range data.Watch(ctx, node, "/accounts", data.Recursive()) {
		if err != nil {
			fmt.Println(err)
			return
		}
		if group = append(group, event); !event.Last {
			continue
		}
		for _, e := range group {
			switch e.Kind {
			case data.Present:
				index[e.Path] = string(e.Value)
			case data.Deleted:
				delete(index, e.Path)
			case data.Complete:
			}
		}
		group = group[:0]
		fmt.Println(index)
		if event.Kind != data.Complete {
			return // an application would stay in the loop
		}
		txn := new(data.Txn).Put("/accounts/ann", []byte("70")).Put("/accounts/bob", []byte("30"))
		if _, err := txn.Commit(ctx, node); err != nil {
			fmt.Println(err)
			return
		}
	}
	// Output:
	// map[]
	// map[/accounts: /accounts/ann:70 /accounts/bob:30]
}
