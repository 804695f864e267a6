package catalog_test

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// memNode is an in-memory tree for the examples. Applications use a *coord.Node or an agent.
type memNode struct{ tree tiers.Tier }

func (n memNode) Tier() tiers.Tier { return n.tree }

func Example() {
	ctx := context.Background()
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	node := memNode{tree}
	_, err := data.Put(ctx, node, "/services/api/api-1", []byte(`{"addr": "10.0.0.5:9090"}`))
	if err != nil {
		fmt.Println(err)
		return
	}

	services, err := catalog.Open(catalog.Config{Node: node})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer services.Close()
	api, err := services.Service(ctx, "api")
	if err != nil {
		fmt.Println(err)
		return
	}
	instance, err := api.Pick()
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(instance.Addr)
	// Output: 10.0.0.5:9090
}
