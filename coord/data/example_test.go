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
