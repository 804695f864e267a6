// Watchers measures how long 100,000 ZooKeeper clients on agents take to read a change, and
// compares the result with ZooKeeper observers if Debian's zookeeper package is installed. It uses
// fewer clients if -clients is set, or if memory or the open file limit is insufficient.
//
//	go -C bench run ./watchers          # five minutes; needs an idle machine
//	go -C bench run ./watchers -quick   # smoke test
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"

	"github.com/strata-coord/strata/bench/aims"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/zk"
)

func main() {
	// zk.Multitude starts this program again to run the clients.
	if len(os.Args) == 4 && os.Args[1] == "drive" {
		spec, err := load.ParseSpec(os.Args[3])
		if err == nil {
			err = zk.Run(context.Background(), spec, load.NewOut(os.Stdout), os.Stdin)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	clients := flag.Int("clients", full.clients, "number of ZooKeeper clients")
	aims.Main("watchers", func(ctx context.Context, small bool, w io.Writer) error {
		p := full
		if small {
			p = quick
		} else if p.clients = *clients; p.clients < 1 {
			return fmt.Errorf("-clients %d: want 1 or more", p.clients)
		}
		return run(ctx, p, w)
	})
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
