// Fair measures how one noisy ZooKeeper client affects the latency of 100 quiet clients, without
// configured rate limits. The members and both kinds of client run in separate processes.
//
//	go -C bench run ./fair          # two minutes; needs an idle machine
//	go -C bench run ./fair -quick   # smoke test
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/strata-coord/strata/bench/aims"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/zk"
)

func main() {
	if drive() {
		return
	}
	aims.Main("fair", func(ctx context.Context, small bool, w io.Writer) error {
		if small {
			return run(ctx, quick, w)
		}
		return run(ctx, full, w)
	})
}

// drive runs a client workload if this process was started as a driver, and reports whether it was.
func drive() bool {
	if len(os.Args) != 3 || os.Args[1] != "drive" {
		return false
	}
	spec, err := load.ParseSpec(os.Args[2])
	if err == nil {
		err = zk.Run(context.Background(), spec, load.NewOut(os.Stdout), os.Stdin)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	return true
}

// plan sets the size and duration of a run.
type plan struct {
	quiet  int     // the number of quiet clients
	rate   float64 // their total requests per second
	rounds int
	length time.Duration // of each measurement; the warm-up is half as long
}

// Both plans have enough quiet clients to reduce the noisy client to the minimum share of requests
// in flight, which the target assumes.
var (
	full  = plan{quiet: 100, rate: 500, rounds: 3, length: 3 * time.Second}
	quick = plan{quiet: 40, rate: 200, rounds: 1, length: 200 * time.Millisecond}
)
