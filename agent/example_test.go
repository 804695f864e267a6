package agent_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

// An agent connects to a cluster and acquires a lock.
func Example() {
	ctx := context.Background()
	member, stop := startMember(ctx)
	defer stop()

	a, err := agent.Open(ctx, agent.Config{Members: []string{member}, Tag: "nightly-report"})
	if err != nil {
		log.Fatal(err)
	}
	defer a.Close()

	held, err := lock.New(a, "/locks/nightly").Acquire(ctx)
	if err != nil {
		log.Fatal(err)
	}
	// Do the protected work with held.Context(), which is canceled if the lock is lost.
	fmt.Println("acquired the lock through member", a.Member())
	if err := held.Release(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: acquired the lock through member one
}

// Config.Mirror caches a subtree from startup. The agent still reads its own writes.
func ExampleConfig_mirror() {
	ctx := context.Background()
	member, stop := startMember(ctx)
	defer stop()

	a, err := agent.Open(ctx, agent.Config{Members: []string{member}, Mirror: []string{"/config"}})
	if err != nil {
		log.Fatal(err)
	}
	defer a.Close()

	create := tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpCreate, Path: "/config", ACL: tiers.OpenACL},
		{Kind: tiers.OpCreate, Path: "/config/greeting", Data: []byte("hello"), ACL: tiers.OpenACL},
	}}
	if _, err := tiers.Do(ctx, a.Tier(), create); err != nil {
		log.Fatal(err)
	}
	v, err := a.Tier().Read(ctx, tiers.Query{Path: "/config/greeting", Want: tiers.WantData})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", v.Data)
	// Output: hello
}

// An agent with Config.Listen is a relay. Other agents list its address instead of the members'.
func Example_relay() {
	ctx := context.Background()
	member, stop := startMember(ctx)
	defer stop()

	// A relay that other machines can reach also needs Config.TLS.
	relay, err := agent.Open(ctx, agent.Config{Members: []string{member}, Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer relay.Close()

	a, err := agent.Open(ctx, agent.Config{Members: []string{relay.Addr().String()}})
	if err != nil {
		log.Fatal(err)
	}
	defer a.Close()

	fmt.Println("connected to member", a.Member())
	// Output: connected to member one
}

// startMember starts a single-member cluster for the examples and returns its address. In
// production, the members are separate "strata serve" processes.
func startMember(ctx context.Context) (addr string, stop func()) {
	dir, err := os.MkdirTemp("", "strata")
	if err != nil {
		log.Fatal(err)
	}
	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}
	return node.Addr().String(), func() {
		if err := node.Close(); err != nil {
			log.Print(err)
		}
		if err := os.RemoveAll(dir); err != nil {
			log.Print(err)
		}
	}
}
