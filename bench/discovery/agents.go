package discovery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/bench/scenario"
)

// agents measures the time until a registration reaches the last agent. Each agent has its own
// connection to one of three members.
func (b *bench) agents(ctx context.Context, t *scenario.Table) (err error) {
	b.logf("measuring registration propagation to agents")
	all := b.systems()
	r, err := b.start(ctx, &all[1])
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.stop()) }()
	if _, err := r.request(fmt.Sprintf("open %d %d", b.callers, b.instances)); err != nil {
		return err
	}
	var took []time.Duration
	for range b.plan.changes {
		last, err := r.requestOne(fmt.Sprint("add ", b.instances))
		if err != nil {
			return err
		}
		took = append(took, last)
		if _, err := r.requestOne(fmt.Sprint("drop ", b.instances)); err != nil {
			return err
		}
	}
	what := fmt.Sprintf("time for a registration to reach %d agents", b.callers)
	t.Line(what+", median", milliseconds(percentile(took, 50)), 0, "ms")
	t.Line("  p99", milliseconds(percentile(took, 99)), 100, "ms")
	return nil
}
