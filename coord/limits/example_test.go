package limits_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/limits"
)

// This example limits the writes of one host, lists the limits and removes the limit again.
func Example() {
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
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}

	limit := limits.Limit{Client: "10.0.0.7", Op: "write", Rate: 100}
	if err := limits.Set(ctx, node, limit); err != nil {
		log.Fatal(err)
	}
	all, err := limits.List(ctx, node)
	if err != nil {
		log.Fatal(err)
	}
	for _, l := range all {
		fmt.Printf("%s: %v requests per second\n", l.Name(), l.Rate)
	}
	if err := limits.Remove(ctx, node, limit); err != nil {
		log.Fatal(err)
	}
	// Output: client=10.0.0.7 op=write: 100 requests per second
}
