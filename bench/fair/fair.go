// Package fair measures how one noisy ZooKeeper client affects the latency of 100 quiet clients,
// without configured rate limits. The members and both kinds of client run in separate processes.
package fair

import (
	"context"
	"io"
	"time"

	"github.com/strata-coord/strata/bench/scenario"
)

// Run runs the scenario with the given command-line arguments, and writes its results to w.
func Run(ctx context.Context, args []string, w io.Writer) error {
	p, err := scenario.Parse(args, nil, full, quick)
	if err != nil {
		return err
	}
	return run(ctx, p, w)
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
