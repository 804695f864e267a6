// Driver runs the overload scenario's Go clients. Unlike the benchmark's own binary, it can be built
// against the previous release of the library.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
	"github.com/strata-coord/strata/bench/overload/goclient"
)

func main() {
	spec := os.Args[len(os.Args)-1] // follows burst.Command
	if err := burst.Serve(context.Background(), spec, goclient.Open, os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "driver:", err)
		os.Exit(1)
	}
}
