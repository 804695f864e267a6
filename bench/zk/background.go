package zk

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/strata-coord/strata/bench/load"
)

// The background traffic has its own znodes, which are on a strong route in Strata.
const (
	backgroundRoot = "/bench/background"
	backgroundKeys = 4
	backgroundSize = 100
)

// traffic describes the requests that other clients send beside a workload.
type traffic struct {
	ops    []string
	rate   float64 // requests per second of each operation
	random bool    // requests arrive as a Poisson process, instead of at fixed intervals
}

// withBackground calls workload while other clients send traffic. Each server has one client per
// operation, which does not wait for replies. It fails if any of their requests fails, because the
// workload has then not run beside that traffic.
func withBackground(ctx context.Context, spec load.Spec, t traffic, workload func() error) error {
	spec = load.Spec{Servers: spec.Servers, CA: spec.CA, Rate: t.rate,
		Root: backgroundRoot, Keys: backgroundKeys, Size: backgroundSize}
	if err := prepare(ctx, spec); err != nil {
		return fmt.Errorf("prepare the background traffic: %w", err)
	}
	servers := len(spec.Servers)
	conns, err := open(ctx, spec, len(t.ops)*servers, 0)
	if err != nil {
		return fmt.Errorf("start the background traffic: %w", err)
	}
	defer disconnectAll(conns)
	defer context.AfterFunc(ctx, func() { disconnectAll(conns) })()
	start, interval := time.Now(), time.Duration(float64(servers)/spec.Rate*1e9)
	stop, errs := make(chan struct{}), make([]error, len(conns))
	var wg sync.WaitGroup
	for i, c := range conns {
		s := &paced{
			c: c, window: window{start, start.Add(24 * time.Hour)}, stop: stop, seen: newStats(),
			inFlight: make(chan arrival, maxPacedInFlight), interval: interval, random: t.random,
			due: start.Add(interval * time.Duration(i) / time.Duration(servers)),
			mix: &mix{op: t.ops[i/servers], keys: keys(spec.Root, spec.Keys),
				value: value(spec.Size), rng: rand.New(rand.NewPCG(uint64(i), 7))},
		}
		wg.Go(func() {
			if errs[i] = s.run(); errs[i] == nil && (s.shed > 0 || len(s.seen.errors) > 0) {
				errs[i] = fmt.Errorf("%d requests were dropped; failures: %v", s.shed, s.seen.errors)
			}
		})
	}
	err = workload()
	close(stop)
	wg.Wait()
	if failure := firstError(errs); failure != nil {
		return errors.Join(err, fmt.Errorf("background traffic: %w", failure))
	}
	closeAll(conns)
	return err
}
