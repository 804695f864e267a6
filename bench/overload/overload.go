// Package overload measures the latency of locks, small writes and session closes while other
// clients write more than the cluster can commit. The three members run in separate processes.
package overload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/scenario"
)

const port = 27760 // the first port; each member uses four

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
	writers int           // bulk ZooKeeper clients; Go workloads use a tenth as many
	probes  int           // clients whose latency is measured
	length  time.Duration // of each measurement; the warm-up is a third as long
}

var (
	full  = plan{writers: 100, probes: 10, length: 10 * time.Second}
	quick = plan{writers: 5, probes: 2, length: 300 * time.Millisecond}
)

// run measures latency under each kind of bulk load.
func run(ctx context.Context, p plan, w io.Writer) error {
	return cluster.WithThree(ctx, port, func(c *cluster.Cluster) error {
		t := &scenario.Table{W: w}
		for _, x := range bulkLoads {
			if err := p.measure(ctx, c, &x, t); err != nil {
				return fmt.Errorf("measure with %s: %w\n%s", x.name, err, c.LastLogLines())
			}
		}
		return t.Err
	})
}

// measure prints the latency of ordinary clients under one kind of bulk load.
func (p *plan) measure(ctx context.Context, c *cluster.Cluster, x *bulkLoad, t *scenario.Table) error {
	var rate float64
	done := make(chan error, 1)
	go func() {
		var err error
		rate, err = x.write(ctx, c, p)
		done <- err
	}()
	latencies, err := p.probe(ctx, c)
	if err = errors.Join(err, <-done); err != nil {
		return err
	}
	t.Line("load: "+x.name, rate, 0, "writes/s")
	for i, name := range steps {
		t.Line("  "+name+", median", ms(latencies[i].At(0.5)), 0, "ms")
		t.Line("  "+name+", p99", ms(latencies[i].At(0.99)), 0, "ms")
	}
	return nil
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
