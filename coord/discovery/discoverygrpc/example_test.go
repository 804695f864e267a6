package discoverygrpc_test

import (
	"fmt"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// memNode is an in-memory tree for the examples. Applications use a *coord.Node or an agent.
type memNode struct{ tree tiers.Tier }

func (n memNode) Tier() tiers.Tier { return n.tree }

// This example creates a client that balances its calls over the instances of /services/api, and
// prefers those in zone b. The client connects on its first call.
func ExampleBuilder() {
	tree := memtier.New(memtier.Options{})
	defer tree.Close()

	builder := &discoverygrpc.Builder{
		Node:    memNode{tree},
		Options: []discovery.Option{discovery.InZone("b")},
	}
	conn, err := grpc.NewClient("strata:///services/api", grpc.WithResolvers(builder),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer conn.Close()
	fmt.Println(conn.Target())
	// Output: strata:///services/api
}
