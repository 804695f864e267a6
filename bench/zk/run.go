package zk

import (
	"context"
	"fmt"
	"io"

	"github.com/strata-coord/strata/bench/load"
)

// Run runs the workload spec.Kind and writes its results. Only Failover and WatcherProcess read
// input.
func Run(ctx context.Context, spec load.Spec, out *load.Out, input io.Reader) error {
	if spec.Background > 0 {
		others := traffic{ops: []string{"set", "get"}, rate: spec.Background}
		return withBackground(ctx, spec, others, func() error {
			return runWorkload(ctx, spec, out, input)
		})
	}
	return runWorkload(ctx, spec, out, input)
}

func runWorkload(ctx context.Context, spec load.Spec, out *load.Out, input io.Reader) error {
	switch spec.Kind {
	case "closed":
		return Closed(ctx, spec, out)
	case "paced", "overload":
		return Paced(ctx, spec, out)
	case "probe":
		return Probe(ctx, spec, out)
	case "connect":
		return Connect(ctx, spec, out)
	case "locks":
		return Locks(ctx, spec, out)
	case "library-lock":
		return LibraryLock(ctx, spec, out)
	case "new-locks":
		return NewLocks(ctx, spec, out)
	case "watchers":
		return Watchers(ctx, spec, out)
	case "many-watchers":
		return MultiProcessWatchers(ctx, spec, out)
	case "watcher-process":
		return WatcherProcess(ctx, spec, out, input)
	case "populate":
		return Populate(ctx, spec, out)
	case "recover":
		return Recover(ctx, spec, out)
	case "failover":
		return Failover(ctx, spec, out, input)
	}
	return fmt.Errorf("unknown workload %q", spec.Kind)
}
