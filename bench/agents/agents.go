// Package agents measures the latency of agents and their cost to a member, and prints each result
// with its target. The member runs in a separate process, and all agents run in this one.
package agents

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
	agents   int
	idleTime time.Duration // how long the agents stay idle
	calls    int           // sequential reads and writes
	changes  int           // writes to a value that all agents watch
}

var (
	full  = plan{agents: 2000, idleTime: 20 * time.Second, calls: 5000, changes: 50}
	quick = plan{agents: 20, idleTime: 100 * time.Millisecond, calls: 20, changes: 3}
)
