//go:build foreign

package blackbox

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/strata-coord/strata/e2e/faults/internal/check"
)

// round runs the workloads under overlapping faults, heals the faults and verifies recovery. Each
// round has its own registers, set and locks. Sessions and caches span rounds.
type round struct {
	*run
	number  int
	history journal[check.Op]
	// idle clients only hold a lock and watch. An agent with writes in flight needs a quorum to
	// fail over, so only an idle one attaches to a partitioned member.
	idle []*node
}

// path returns the name of one of the round's znodes.
func (r *round) path(prefix string) string { return fmt.Sprintf("%s-r%d", prefix, r.number) }

func (r *round) registers() []string { return []string{r.path("/x"), r.path("/y")} }

func (r *round) execute(ctx context.Context, plan []plannedFault, rng *rand.Rand) error {
	r.logf("round %d: %v", r.number, plan)
	if err := errors.Join(
		r.ensure(ctx, r.createMode(rng), r.registers()...),
		r.ensure(ctx, "open", r.path("/set")),
	); err != nil {
		return fmt.Errorf("create znodes: %w", err)
	}
	inject := func() error { return r.injectUnderLoad(ctx, plan, rng) }
	if r.manyWatches && r.number == 1 {
		return r.withManyWatches(ctx, fork(rng), inject)
	}
	return inject()
}

func (r *round) injectUnderLoad(ctx context.Context, plan []plannedFault, rng *rand.Rand) error {
	voters, err := awaitVoters(ctx, r.servers)
	if err != nil {
		return fmt.Errorf("cluster is unhealthy before faults: %w", err)
	}
	if err := r.awaitConvergence(ctx); err != nil {
		return fmt.Errorf("before faults: %w", err)
	}
	r.idle = filter(r.clients, func(n *node) bool { return n.targets == nil && rng.IntN(3) == 0 })
	r.logf("voters, leader first: %v; idle clients: %v", voters, r.idle)
	stop := r.startWorkloads(ctx, rng)
	err = concurrently(plan, func(p plannedFault) error { return p.execute(ctx, r, voters) })
	r.logf("all faults healed")
	sleep(ctx, 2*time.Second)
	stop()
	if err != nil {
		return err
	}
	if err := r.awaitRecovery(ctx); err != nil {
		return fmt.Errorf("no recovery after healing: %w", err)
	}
	return r.awaitConvergence(ctx)
}

func (r *round) awaitConvergence(ctx context.Context) error {
	if err := concurrently(cacheRoots, func(root string) error {
		return eventually(ctx, func() error { return r.compareCaches(ctx, root) })
	}); err != nil {
		return fmt.Errorf("caches did not converge: %w", err)
	}
	return eventually(ctx, func() error { return r.compareBoundValues(ctx) })
}

func (r *round) startWorkloads(ctx context.Context, rng *rand.Rand) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var workers sync.WaitGroup
	spawn := func(work func(*rand.Rand)) {
		own := fork(rng)
		workers.Go(func() { work(own) })
	}
	for _, n := range without(r.clients, r.idle...) {
		spawn(func(rng *rand.Rand) { r.runData(ctx, rng, n) })
	}
	for _, n := range without(r.clients, r.idle...) {
		spawn(func(rng *rand.Rand) { r.runSharedLock(ctx, rng, n) })
		if n.targets == nil {
			r.usedShards = true
			spawn(func(rng *rand.Rand) { r.runShards(ctx, rng, n) })
		}
	}
	for _, n := range r.clients {
		spawn(func(rng *rand.Rand) { r.runLongLock(ctx, rng, n) })
	}
	for _, root := range cacheRoots {
		spawn(func(rng *rand.Rand) { r.runCacheWrites(ctx, rng, root) })
	}
	spawn(func(rng *rand.Rand) { r.changeBoundValue(ctx, rng) })
	for _, parent := range []string{"", "/config"} {
		spawn(func(rng *rand.Rand) { r.runWatchOrder(ctx, rng, parent) })
	}
	return func() {
		cancel()
		workers.Wait()
	}
}

// awaitRecovery waits until every client can read, write and lock, and all voters are back.
func (r *round) awaitRecovery(ctx context.Context) error {
	err := concurrently(r.clients, func(n *node) error {
		return eventually(ctx, func() error {
			if err := errors.Join(r.add(ctx, n), r.readAll(ctx, n),
				r.hold(ctx, n, "/locks/recovery"+r.uniqueValue(), 0, nil)); err != nil {
				return fmt.Errorf("%s: %w", n, err)
			}
			return nil
		})
	})
	if err == nil {
		_, err = awaitVoters(ctx, r.servers)
	}
	return err
}
