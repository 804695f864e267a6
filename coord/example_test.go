package coord_test

import (
	"context"
	"fmt"
	"os"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// This example starts a single-member cluster, and writes and reads a value. The default routes
// assign each path to a consistency tier.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "strata")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)

	node, err := coord.Open(ctx, coord.Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Close()

	if _, err := node.Put(ctx, "/app/greeting", []byte("hello")); err != nil {
		fmt.Println(err)
		return
	}
	value, _, err := node.Get(ctx, "/app/greeting")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("%s\n", value)
	for _, path := range []string{"/app/greeting", "/config/limits", "/services/web"} {
		fmt.Println(path, node.Tier().Contract(path).Tier)
	}
	// Output:
	// hello
	// /app/greeting strong
	// /config/limits readonly
	// /services/web eventual
}

// This example routes /cache to a custom in-memory tier. Clients see it in the same tree as the
// built-in tiers.
func ExampleConfig_tiers() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "strata")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)

	memory := memtier.New(memtier.Options{Mounts: []string{"/cache"}})
	defer memory.Close()
	node, err := coord.Open(ctx, coord.Config{
		Name: "one", Dir: dir, Bind: "127.0.0.1:0",
		Tiers:  map[string]tiers.Tier{"memory": memory},
		Routes: append(coord.DefaultRoutes(), coord.Route{Prefix: "/cache", Tier: "memory"}),
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Close()
	if err := node.Ready(ctx); err != nil {
		fmt.Println(err)
		return
	}

	op := tiers.Op{Kind: tiers.OpCreate, Path: "/cache/a", Data: []byte("1"), ACL: tiers.OpenACL}
	if _, err := tiers.Do(ctx, node.Tier(), tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		fmt.Println(err)
		return
	}
	v, err := memory.Read(ctx, tiers.Query{Path: "/cache/a", Want: tiers.WantData})
	fmt.Printf("%s %v\n", v.Data, err)
	fmt.Println(node.Tier().Contract("/cache/a").Tier)
	// Output:
	// 1 <nil>
	// memory
}
