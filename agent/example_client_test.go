package agent_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

// Every recipe accepts a Client. Package shard takes a lock.Node or a tiers.Provider.
var (
	_ lock.Node        = strata.Client(nil)
	_ data.Tree        = strata.Client(nil)
	_ config.Node      = strata.Client(nil)
	_ discovery.Node   = strata.Client(nil)
	_ discovery.Reader = strata.Client(nil)
	_ tiers.Provider   = strata.Client(nil)
)

// publish works with an embedded member and with an agent.
func publish(ctx context.Context, client strata.Client, report string) error {
	held, err := lock.New(client, "/locks/report").Acquire(ctx)
	if err != nil {
		return err
	}
	defer held.Release(context.WithoutCancel(ctx))
	_, err = data.Put(held.Context(), client, "/report", []byte(report))
	return err
}

func Example_client() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "strata")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	remote, err := agent.Open(ctx, agent.Config{Members: []string{node.Addr().String()}})
	if err != nil {
		log.Fatal(err)
	}
	defer remote.Close()

	fmt.Println("member:", publish(ctx, node, "first"))
	fmt.Println("agent:", publish(ctx, remote, "second"))
	// Output:
	// member: <nil>
	// agent: <nil>
}

// An agent has the same methods for data as a node: Get, Put, Delete, Children and Watch.
func ExampleAgent_Put() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "strata")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	client, err := agent.Open(ctx, agent.Config{Members: []string{node.Addr().String()}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	if _, err := client.Put(ctx, "/jobs/17", []byte("queued")); err != nil {
		log.Fatal(err)
	}
	fmt.Println(client.Children(ctx, "/jobs"))
	for event, err := range client.Watch(ctx, "/jobs/17") {
		fmt.Println(event.Kind, string(event.Value), err)
		break
	}
	fmt.Println(client.Delete(ctx, "/jobs/17"))
	_, _, err = client.Get(ctx, "/jobs/17")
	fmt.Println(errors.Is(err, strata.ErrNoNode))
	// Output:
	// [17] <nil>
	// present queued <nil>
	// <nil>
	// true
}
