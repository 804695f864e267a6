// Agents measures the latency of agents and their cost to a member, and prints each result with its
// target. The member runs in a separate process, and all agents run in this one.
//
//	go -C bench run ./agents          # under a minute; needs an idle machine
//	go -C bench run ./agents -quick   # smoke test
package main

import (
	"context"
	"io"
	"time"

	"github.com/strata-coord/strata/bench/aims"
	"github.com/strata-coord/strata/bench/member"
)

func main() {
	member.Be()
	aims.Main("agents", func(ctx context.Context, small bool, w io.Writer) error {
		if small {
			return run(ctx, quick, w)
		}
		return run(ctx, full, w)
	})
}

// plan sets the size and duration of a run.
type plan struct {
	agents  int
	rest    time.Duration // how long the agents stay idle
	calls   int           // sequential reads and writes
	changes int           // writes to a value that all agents watch
}

var (
	full  = plan{agents: 2000, rest: 20 * time.Second, calls: 5000, changes: 50}
	quick = plan{agents: 20, rest: 100 * time.Millisecond, calls: 20, changes: 3}
)
