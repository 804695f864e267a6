package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/bench/load"
)

// contender is a step on one system, whose bursts alternate with those of other contenders.
type contender struct {
	step
	system string
}

// contests returns the sets of contenders whose bursts alternate, in the order of the steps.
func (g group) contests() (contests [][]contender) {
	index := make(map[string]int)
	for _, system := range g.systems {
		for _, s := range g.steps(system) {
			name := cmp.Or(s.alternatesWith, s.name)
			if _, ok := index[name]; !ok {
				index[name] = len(contests)
				contests = append(contests, nil)
			}
			contests[index[name]] = append(contests[index[name]], contender{s, system})
		}
	}
	return contests
}

// bursts divides a round of the step into n equal bursts. A burst has a shorter warm-up than the
// step, because its servers have just run the same workload.
func (s step) bursts() (n int, burst step) {
	if s.burst == 0 {
		return 1, s
	}
	n = max(1, int((s.spec.Duration+s.burst/2)/s.burst))
	s.spec.Duration /= time.Duration(n)
	s.spec.Warmup /= 3
	return n, s
}

// runBursts runs all rounds of a group, with the clusters of all its systems running.
//
// The speed of a virtual machine drifts by tens of percent within a minute, so results that are
// measured a minute apart cannot be compared closely. Here the systems take turns in bursts of a
// fraction of a second, in the order ABC CBA ABC, and therefore see the same machine. Only one
// system has clients at any time. The bursts of a round add up to one sample.
func (r *runner) runBursts(ctx context.Context, g groupRound) (err error) {
	earlier := len(r.samples)
	clusters := make(map[string]*deployment)
	defer func() {
		for system, d := range clusters {
			for _, s := range r.samples[earlier:] {
				if s.System == system && failed(s) {
					err = errors.Join(err, r.saveLogs(d))
					break
				}
			}
			err = errors.Join(err, d.Stop())
		}
	}()
	for _, system := range g.systems {
		r.logf("%s, in bursts: starting %s", g.name, system)
		if d, err := r.deploy(ctx, g.group, system); err != nil {
			r.recordFailures(ctx, g.steps(system), system, 1, err)
		} else {
			clusters[system] = d
		}
	}
	for _, contest := range g.contests() {
		var ready []contender
		for _, c := range contest {
			if clusters[c.system] == nil {
				continue
			}
			if err := r.prepareBursts(ctx, g.group, clusters[c.system], c.step); err != nil {
				r.recordFailures(ctx, []step{c.step}, c.system, 1, err)
			} else {
				ready = append(ready, c)
			}
		}
		r.alternate(ctx, ready, g.round, func(system string, burst step) (measured, error) {
			d := clusters[system]
			if err := d.findLeader(ctx); err != nil {
				return measured{}, err
			}
			return r.runStep(ctx, d, burst)
		})
	}
	return nil
}

// prepareBursts warms up a cluster for a step.
func (r *runner) prepareBursts(ctx context.Context, g group, d *deployment, s step) (err error) {
	if err := d.Wait(ctx); err != nil || s.action == measureIdle {
		return err
	}
	if !d.warm {
		if err := r.warmUp(ctx, d, g); err != nil {
			return err
		}
		d.warm = true
	}
	switch {
	case g.awaitsCompiler(d.system, s):
		_, err = r.runUntilWarm(ctx, d, s, 1)
	case s.burst > 0 && !g.noWarmup: // a server may adapt to the load and to its disk
		_, burst := s.bursts()
		burst.spec.Duration /= 2
		_, err = r.runStep(ctx, d, burst)
	}
	return err
}

// alternate calls run for the bursts of the contenders in turn, and records one sample per
// contender and round. A contender whose burst fails skips the rest of that round.
func (r *runner) alternate(ctx context.Context, contenders []contender, rounds int,
	run func(system string, burst step) (measured, error),
) {
	order, turns := make([]int, len(contenders)), 0
	for i, c := range contenders {
		n, _ := c.bursts()
		order[i], turns = i, max(turns, n)
	}
	for round := 1; round <= rounds; round++ {
		results, errs := make([][]measured, len(contenders)), make([]error, len(contenders))
		for turn := range turns {
			for _, i := range order {
				if n, burst := contenders[i].bursts(); turn < n && errs[i] == nil {
					var m measured
					m, errs[i] = run(contenders[i].system, burst)
					results[i] = append(results[i], m)
				}
				if ctx.Err() != nil {
					return
				}
			}
			slices.Reverse(order)
		}
		for i, c := range contenders {
			m, err := sumBursts(results[i])
			r.record(c.step, c.system, round, m, cmp.Or(errs[i], err))
		}
	}
}

// sumBursts combines bursts of equal length into one measurement. It averages their Values.
func sumBursts(bursts []measured) (sum measured, err error) {
	sum.Values, sum.Errors = make(map[string]float64), make(map[string]int64)
	latency, hasLatency := load.NewLatency(), false
	for _, m := range bursts {
		sum.Failed = cmp.Or(sum.Failed, m.Failed)
		sum.Count += m.Count
		sum.Seconds += m.Seconds
		sum.window += m.window
		sum.server += m.server
		sum.client += m.client
		for name, v := range m.Values {
			sum.Values[name] += v / float64(len(bursts))
		}
		for reason, n := range m.Errors {
			sum.Errors[reason] += n
		}
		if m.Latency != "" {
			l, err := load.DecodeLatency(m.Latency)
			if err != nil {
				return measured{}, fmt.Errorf("decode the latency of a burst: %w", err)
			}
			latency.Merge(l)
			hasLatency = true
		}
	}
	if hasLatency {
		sum.Latency, err = latency.Encode()
	}
	return sum, err
}
