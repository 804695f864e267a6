// Package relays measures how quickly a change reaches many agents through relays, and prints each
// result with its target. The member runs in a separate process; relays and agents run in this one.
package relays

import (
	"context"
	"io"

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
	relays  int
	agents  int
	changes int // writes to a value that all agents watch
}

var (
	full  = plan{relays: 30, agents: 1000, changes: 200}
	quick = plan{relays: 2, agents: 10, changes: 5}
)
