package discoverydns_test

import (
	"context"
	"fmt"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"

	"github.com/miekg/dns"
)

// memNode is an in-memory tree for the examples. Applications use a *coord.Node or an agent.
type memNode struct{ tree tiers.Tier }

func (n memNode) Tier() tiers.Tier { return n.tree }

// This example serves the registered instances over DNS and resolves one service.
func ExampleListen() {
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
	server, err := discoverydns.Listen("127.0.0.1:0", discoverydns.Config{Services: services})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer server.Close()

	query := new(dns.Msg).SetQuestion("api.services.strata.", dns.TypeA)
	response, err := dns.ExchangeContext(ctx, query, server.Addr().String())
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(dns.Field(response.Answer[0], 1))
	// Output: 10.0.0.5
}
