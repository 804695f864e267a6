package zk

import (
	"context"
	"fmt"
	"io"

	"github.com/strata-coord/strata/bench/load"
)

// Run puts the workload spec.Kind on the servers and writes its results. told is for Failover and
// Part.
func Run(ctx context.Context, spec load.Spec, out *load.Out, told io.Reader) error {
	switch spec.Kind {
	case "closed":
		return Closed(ctx, spec, out)
	case "paced", "overload":
		return Paced(ctx, spec, out)
	case "connect":
		return Connect(ctx, spec, out)
	case "locks":
		return Locks(ctx, spec, out)
	case "crowd":
		return Crowd(ctx, spec, out)
	case "multitude":
		return Multitude(ctx, spec, out)
	case "part":
		return Part(ctx, spec, out, told)
	case "populate":
		return Populate(ctx, spec, out)
	case "recover":
		return Recover(ctx, spec, out)
	case "failover":
		return Failover(ctx, spec, out, told)
	}
	return fmt.Errorf("unknown workload %q", spec.Kind)
}
