// Package gossip measures the latency and resource use of the eventual tier, and prints each result
// with its target. All members run in this process, with separate data directories, over loopback.
package gossip

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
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
	sizes    []int         // the cluster sizes to measure
	busy     int           // the cluster size that also receives writes
	idleTime time.Duration // how long each cluster stays idle
	// writes is the number of sequential writes, and pause is the time between them.
	writes int
	pause  time.Duration
	// The join measurement uses this many services, and instances per service.
	services, instances int
	batches             int // the number of read batches
}

var (
	full = plan{sizes: []int{10, 30, 50}, busy: 30, idleTime: 10 * time.Second, writes: 400,
		pause: 20 * time.Millisecond, services: 1000, instances: 100, batches: 3000}
	quick = plan{sizes: []int{3, 5}, busy: 5, idleTime: 200 * time.Millisecond, writes: 20,
		pause: time.Millisecond, services: 10, instances: 10, batches: 2}
)

// table runs the measurements and prints their results.
type table struct{ scenario.Table }

// run performs all measurements, with the data in a temporary directory.
func run(ctx context.Context, p plan, w io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "strata-gossip-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	t := &table{scenario.Table{W: w}}
	for _, n := range p.sizes {
		if err := t.cluster(ctx, p, dir, n); err != nil {
			return fmt.Errorf("%d members: %w", n, err)
		}
	}
	if err := t.join(ctx, p, dir); err != nil {
		return fmt.Errorf("measure member join: %w", err)
	}
	return t.Err
}
