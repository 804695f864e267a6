package service

import (
	"context"
	"fmt"
	"strconv"
	"time"
)

// Cost is the mean cost of a call. CPU covers the whole calling process, but no other process.
type Cost struct {
	Latency, CPU time.Duration
}

// Costs has the costs of a write, a read and a lock with its release, in that order.
type Costs [3]Cost

// measureCosts repeats each call count times from one goroutine, after a short warm-up.
func (s *instance) measureCosts(ctx context.Context, count string) (costs Costs, err error) {
	n, err := strconv.Atoi(count)
	if err != nil || n < 1 {
		return costs, fmt.Errorf("the number of calls is %q; want a positive integer", count)
	}
	calls := [len(costs)]func() error{
		func() error { return s.write(ctx, valueSize) },
		func() error {
			_, err := s.library.Get(ctx, s.valuePath())
			return err
		},
		func() error {
			_, unlock, err := s.library.Lock(ctx, "/locks/cost")
			if err != nil {
				return err
			}
			return unlock(ctx)
		},
	}

	for i, call := range calls {
		if err := repeat(n/10, call); err != nil {
			return costs, err
		}
		began := time.Now()
		cpu, err := cpuTimeOf(processClock, func() error { return repeat(n, call) })
		if err != nil {
			return costs, err
		}
		costs[i] = Cost{Latency: time.Since(began) / time.Duration(n), CPU: cpu / time.Duration(n)}
	}
	return costs, nil
}

func repeat(n int, f func() error) error {
	for range n {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}
