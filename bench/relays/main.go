// Relays measures how quickly a change reaches many agents through relays, and prints each result
// with its target. The member runs in a separate process; relays and agents run in this one.
//
//	go -C bench run ./relays          # under a minute; needs an idle machine
//	go -C bench run ./relays -quick   # smoke test
package main

import (
	"context"
	"io"

	"github.com/strata-coord/strata/bench/aims"
	"github.com/strata-coord/strata/bench/member"
)

func main() {
	member.Be()
	aims.Main("relays", func(ctx context.Context, small bool, w io.Writer) error {
		if small {
			return run(ctx, quick, w)
		}
		return run(ctx, full, w)
	})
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
