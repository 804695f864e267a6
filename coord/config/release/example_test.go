package release_test

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// memNode is an in-memory tree for the examples. Applications use a *coord.Node or an agent.
type memNode struct{ tree tiers.Tier }

func (n memNode) Tier() tiers.Tier { return n.tree }

// This example sets two values in one transaction, and then prepares the rollback.
func Example() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{Histories: 10})
	defer tree.Close()
	node := memNode{tree}

	plan, err := release.Prepare(ctx, node, release.Release{Name: "sale", Changes: []release.Change{
		{Path: "/config/limits", Value: []byte("max: 500")},
		{Path: "/config/banner", Value: []byte("Sale ends today")},
	}})
	if err != nil {
		fmt.Println(err)
		return
	}
	record, err := plan.Apply(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(record.Name, "changed", len(record.Changes), "values")

	rollback, err := release.Undo(ctx, node, "sale")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(rollback.Name, "would change", rollback.Changes(), "values")
	// Output:
	// sale changed 2 values
	// sale-undone would change 2 values
}
