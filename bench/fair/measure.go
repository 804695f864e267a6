package fair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/scenario"

	"github.com/strata-coord/strata/bench/child"
)

const (
	port = 27700 // the first of those that are used: four for each member
	aim  = 1.5   // times the latency of a calm cluster
)

// noises are what the noisy client does: it has so many requests under way.
var noises = []struct {
	what, op string
	depth    int
}{
	{"one client reading in a tight loop", "get", 1},
	{"one client writing in a tight loop", "set", 1},
	{"one client with 1,000 reads in flight", "get", 1000},
	{"one client with 1,000 writes in flight", "set", 1000},
}

// run measures a calm cluster before each noise.
func run(ctx context.Context, p plan, w io.Writer) error {
	return cluster.WithThree(ctx, port, func(c *cluster.Cluster) error {
		return p.compare(ctx, c, w)
	})
}

func (p *plan) compare(ctx context.Context, c *cluster.Cluster, w io.Writer) error {
	t := &scenario.Table{W: w}
	calm, ratios, noisy := []float64{}, make([][]float64, len(noises)),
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
			calm = append(calm, before)
			ratios[i], noisy[i] = append(ratios[i], with/before), append(noisy[i], rate)
		}
	}
	t.Line(fmt.Sprintf("baseline p99 latency of %d quiet clients", p.quiet), median(calm), 0, "ms")
	for i, n := range noises {
		t.Line("  relative p99 with "+n.what, median(ratios[i]), aim, "times")
		t.Line("    throughput of that client", median(noisy[i]), 0, "ops/s")
	}
	return t.Err
}

// measure returns the p99 of the quiet clients in ms, beside one that keeps depth requests under
// way, and the rate of that one; depth 0: there is none.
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
			r, err := process(ctx, &spec)
			if err == nil {
				rate = float64(r.Count) / r.Seconds
			}
			noisy <- err
		}()
	}
	r, err := process(ctx, &quiet)
	if err = errors.Join(err, <-noisy); err != nil {
		return 0, 0, fmt.Errorf("%w\n%s", err, c.LastWords())
	}
	return r.p99, rate, nil
}

type result struct {
	load.Result
	p99 float64 // ms
}

// process runs clients in a process of their own.
func process(ctx context.Context, spec *load.Spec) (r result, err error) {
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
