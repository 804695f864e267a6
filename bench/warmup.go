package main

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/report"
)

const (
	// A JVM is warm once its JIT compiler takes at most this share of its CPU time.
	maxCompilerShare = 0.05
	// compilerBudget limits the time of all discarded measurements on one cluster.
	compilerBudget = 3 * time.Minute
	// typicalCompilerWait is that time for one workload on a new cluster with two cores.
	typicalCompilerWait = 14 * time.Second
)

// warmup returns the unmeasured workloads that precede the first step that sends requests.
// ZooKeeper's warm-up is longer because of its JIT compiler. Strata's fills the heap once, because
// the first access to each page is slow in a virtual machine.
func (g group) warmup(system string) []load.Spec {
	if g.noWarmup {
		return nil
	}
	mixed := load.Spec{Kind: "closed", Op: "mixed", Root: strongRoot, Sessions: 16, Depth: 16,
		Keys: keyCount, Size: valueSize, Duration: time.Second}
	if system == report.Etcd { // its driver has no mixed workload
		mixed.Op = "set"
	}
	if g.distant() { // the delay dominates, so a short warm-up is enough
		mixed.Keys, mixed.Duration = wanKeyCount, 3*time.Second
		return []load.Spec{mixed}
	}
	switch system {
	case report.ZooKeeper:
		mixed.Duration = 5 * time.Second
		specs := append([]load.Spec{mixed}, g.jitWarmup...)
		if !g.once { // for the workloads that runUntilWarm cannot repeat
			mixed.Op, mixed.Duration = "set", 25*time.Second
			specs = append(specs, mixed)
		}
		return specs
	case report.Strata, report.Baseline:
		mixed.Op, mixed.Sessions, mixed.Depth, mixed.Duration = "set", 64, 32, 2*time.Second
	}
	return []load.Spec{mixed}
}

// warmUp runs the warm-up workloads of a group. It retries each of them once, because a new cluster
// may still change its leader.
func (r *runner) warmUp(ctx context.Context, d *deployment, g group) error {
	for _, spec := range g.warmup(d.system) {
		s := step{spec: spec, viaAgent: len(d.agents) > 0}
		_, err := r.runStep(ctx, d, s)
		if err != nil {
			if err = d.Wait(ctx); err == nil {
				_, err = r.runStep(ctx, d, s)
			}
		}
		if err != nil {
			return fmt.Errorf("warm-up: %w", err)
		}
	}
	return nil
}

// awaitsCompiler reports whether s is repeated until the system's JIT compiler is idle. That
// excludes the workloads that grow the tree or inject faults, and those that mostly wait for a
// delay, whose few requests would keep the compiler's share high for minutes.
func (g group) awaitsCompiler(system string, s step) bool {
	repeatable := s.spec.Kind == "locks" || s.spec.Kind == "new-locks" || s.spec.Kind == "connect" ||
		s.spec.Kind == "closed" && s.spec.Op != "create"
	delayed := g.distant() || s.fsyncDelay > 0 && s.spec.Sessions == 1 ||
		s.fsyncDelay >= slowCloudDisk.fsync
	return repeatable && !delayed && system == report.ZooKeeper && !g.noWarmup && !g.once
}

// runUntilWarm repeats s until the JVMs are warm, and returns the last measurement. No fixed
// warm-up suffices: compilation competes with the workload for the CPU, and resumes whenever the
// workload changes. If the cluster's budget runs out, the results carry a note.
//
// One failure is retried, because a ZooKeeper session occasionally stalls until it expires.
func (r *runner) runUntilWarm(ctx context.Context, d *deployment, s step, round int) (measured, error) {
	pids, retried := d.PIDs(), false
	for discarded := 0; ; discarded++ {
		began, compiler, total := time.Now(), cluster.CompilerCPU(pids), cluster.UsageOf(pids).CPU
		m, err := r.runStep(ctx, d, s)
		compiler, total = cluster.CompilerCPU(pids)-compiler, cluster.UsageOf(pids).CPU-total
		switch {
		case err != nil && (retried || ctx.Err() != nil):
			return m, err
		case err != nil:
			r.logf("  retrying %s: %v", s.name, err)
			retried = true
		// The difference is negative if a compiler thread has exited.
		case compiler >= 0 && compiler.Seconds() <= maxCompilerShare*total.Seconds():
			if discarded > 0 {
				r.logf("  discarded %d measurements of %s as warm-up", discarded, s.name)
			}
			return m, nil
		case d.compilerWait >= compilerBudget:
			r.notes = append(r.notes,
				fmt.Sprintf("ZooKeeper was not warm for %s in round %d.", s.name, round))
			return m, nil
		}
		d.compilerWait += time.Since(began)
	}
}
