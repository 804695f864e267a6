// Shards measures package shard: the initial assignment, idle instances, route lookups and the cost
// of one change. One member runs in its own process. Each instance is an agent in this process.
//
//	go -C bench run ./shards           # under a minute, on an otherwise idle machine
//	go -C bench run ./shards -quick    # a small group, as a smoke test
package main

import (
	"context"
	"io"
	"time"

	"github.com/strata-coord/strata/bench/aims"
	"github.com/strata-coord/strata/bench/member"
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

func main() {
	member.Be()
	aims.Main("shards", func(ctx context.Context, small bool, w io.Writer) error {
		if small {
			return run(ctx, quick, w)
		}
		// The same change in a smaller group shows whether its cost depends on the group's size.
		smaller := full
		smaller.shards, smaller.instances = 1000, 10
		if err := run(ctx, smaller, w); err != nil {
			return err
		}
		return run(ctx, full, w)
	})
}
