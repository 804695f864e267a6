package discovery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/bench/scenario"
)

// agents measures when the last of all agents knows a registration. Each is a program with a
// connection of its own, to one of three members.
func (b *bench) agents(ctx context.Context, t *scenario.Table) (err error) {
	b.say("measuring registration propagation to agents")
	all := b.systems()
	r, err := b.start(ctx, &all[1])
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.stop()) }()
	if _, err := r.ask(fmt.Sprintf("open %d %d", b.callers, b.instances)); err != nil {
		return err
	}
	var took []time.Duration
	for range b.plan.changes {
		last, err := r.one(fmt.Sprint("add ", b.instances))
		if err != nil {
			return err
		}
		took = append(took, last)
		if _, err := r.one(fmt.Sprint("drop ", b.instances)); err != nil {
			return err
		}
	}
	what := fmt.Sprintf("time for a registration to reach %d agents", b.callers)
	t.Line(what+", median", milliseconds(at(took, 50)), 0, "ms")
	t.Line("  p99", milliseconds(at(took, 99)), 100, "ms")
	return nil
}
