// Package watchers measures how long 100,000 ZooKeeper clients on agents take to read a change, and
// compares the result with ZooKeeper observers if Debian's zookeeper package is installed. It uses
// fewer clients if -clients is set, or if memory or the open file limit is insufficient.
package watchers

import (
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/strata-coord/strata/bench/scenario"
)

// Run runs the scenario with the given command-line arguments, and writes its results to w.
func Run(ctx context.Context, args []string, w io.Writer) error {
	flags := flag.NewFlagSet("watchers", flag.ContinueOnError)
	clients := flags.Int("clients", full.clients, "number of ZooKeeper clients")
	p, err := scenario.Parse(args, flags, full, quick)
	if err != nil {
		return err
	}
	if p == full {
		p.clients = *clients
	}
	if p.clients < 1 {
		return fmt.Errorf("-clients %d: want 1 or more", p.clients)
	}
	return run(ctx, p, w)
}

// plan sets the size and duration of a run.
type plan struct {
	clients   int
	agents    int
	observers int // ZooKeeper observers
	rounds    int // writes to the value that all clients watch
}

var (
	full  = plan{clients: 100_000, agents: 20, observers: 7, rounds: 5}
	quick = plan{clients: 200, agents: 2, observers: 1, rounds: 1}
)
