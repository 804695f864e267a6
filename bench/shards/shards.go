// Package shards measures package shard: the initial assignment, idle instances, route lookups and
// the cost of one change. One member runs in its own process. Each instance is an agent in this
// process.
package shards

import (
	"context"
	"io"
	"time"

	"github.com/strata-coord/strata/bench/scenario"
)

// plan is the size of a run.
type plan struct {
	shards, instances int
	idle              time.Duration
	lookups           int
}

var (
	full  = plan{shards: 10_000, instances: 100, idle: 5 * time.Second, lookups: 10_000_000}
	quick = plan{shards: 40, instances: 4, idle: 50 * time.Millisecond, lookups: 1000}
)

// Run runs the scenario with the given command-line arguments, and writes its results to w.
func Run(ctx context.Context, args []string, w io.Writer) error {
	p, err := scenario.Parse(args, nil, full, quick)
	if err != nil {
		return err
	}
	if p == full {
		// The same change in a smaller group shows whether its cost depends on the group's size.
		smaller := full
		smaller.shards, smaller.instances = 1000, 10
		if err := run(ctx, smaller, w); err != nil {
			return err
		}
	}
	return run(ctx, p, w)
}
