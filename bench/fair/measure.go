package fair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/scenario"
)

const (
	port   = 27700 // the first port; each member uses four
	target = 1.5   // the maximum p99, relative to the baseline
)

// noises are the workloads of the noisy client, which keeps depth requests in flight.
var noises = []struct {
	name, op string
	depth    int
}{
	{"one client reading in a tight loop", "get", 1},
	{"one client writing in a tight loop", "set", 1},
	{"one client with 1,000 reads in flight", "get", 1000},
	{"one client with 1,000 writes in flight", "set", 1000},
}

// run measures each noisy workload, directly after a baseline without it.
func run(ctx context.Context, p plan, w io.Writer) error {
	return cluster.WithThree(ctx, port, func(c *cluster.Cluster) error {
		return p.compare(ctx, c, w)
	})
}

func (p *plan) compare(ctx context.Context, c *cluster.Cluster, w io.Writer) error {
	t := &scenario.Table{W: w}
	baseline, ratios, noisy := []float64{}, make([][]float64, len(noises)),
		make([][]float64, len(noises))
	for range p.rounds {
		for i, n := range noises {
			before, _, err := p.measure(ctx, c, "", 0)
			if err != nil {
				return err
			}
			with, rate, err := p.measure(ctx, c, n.op, n.depth)
			if err != nil {
				return err
			}
			baseline = append(baseline, before)
			ratios[i], noisy[i] = append(ratios[i], with/before), append(noisy[i], rate)
		}
	}
	t.Line(fmt.Sprintf("baseline p99 latency of %d quiet clients", p.quiet), median(baseline), 0, "ms")
	for i, n := range noises {
		t.Line("  relative p99 with "+n.name, median(ratios[i]), target, "times")
		t.Line("    throughput of that client", median(noisy[i]), 0, "ops/s")
	}
	return t.Err
}

// measure returns the quiet clients' p99 latency in ms, and the throughput of a noisy client with
// depth requests in flight. If depth is 0, there is no noisy client.
func (p *plan) measure(
	ctx context.Context, c *cluster.Cluster, op string, depth int,
) (p99, rate float64, err error) {
	quiet := load.Spec{Kind: "paced", Op: "mixed", Servers: c.Servers(), Root: "/quiet", Keys: 1000,
		Size: 100, Sessions: p.quiet, Rate: p.rate, Warmup: p.length / 2, Duration: p.length}
	noisy := make(chan error, 1)
	if depth == 0 {
		noisy <- nil
	} else {
		spec := quiet
		spec.Kind, spec.Op, spec.Root, spec.Sessions, spec.Depth = "closed", op, "/noisy", 1, depth
		go func() {
			r, err := runClients(ctx, &spec)
			if err == nil {
				rate = float64(r.Count) / r.Seconds
			}
			noisy <- err
		}()
	}
	r, err := runClients(ctx, &quiet)
	if err = errors.Join(err, <-noisy); err != nil {
		return 0, 0, fmt.Errorf("%w\n%s", err, c.LastLogLines())
	}
	return r.p99, rate, nil
}

type result struct {
	load.Result
	p99 float64 // ms
}

// runClients runs a workload in a driver process.
func runClients(ctx context.Context, spec *load.Spec) (r result, err error) {
	arg, err := spec.Arg()
	if err != nil {
		return r, err
	}
	driver, err := child.StartSelf(ctx, "drive", "zk", arg)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, driver.Close()) }()
	for lines := json.NewDecoder(driver.Out); ; {
		var l load.Line
		if err := lines.Decode(&l); err != nil {
			return r, fmt.Errorf("read driver result: %w", err)
		}
		if l.Result == nil {
			continue
		}
		latency, err := load.DecodeLatency(l.Result.Latency)
		if err != nil {
			return r, err
		}
		return result{*l.Result, float64(latency.At(0.99)) / float64(time.Millisecond)}, nil
	}
}

func median(all []float64) float64 {
	slices.Sort(all)
	return all[len(all)/2]
}
