package strong

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
)

// Drain waits until every transaction that was submitted to this member before the call has been
// applied or can no longer be applied. This includes transactions that already failed with an
// unknown outcome. Drain returns an error only if ctx is canceled.
func (t *Tier) Drain(ctx context.Context) error {
	t.precheck.flushAll()
	held := t.backlog.Given()
	if err := poll(ctx, func() bool { return t.backlog.Passed(held) }); err != nil {
		return err
	}
	last := t.outbox.Given()
	return poll(ctx, func() bool { return t.outbox.Passed(last) })
}

// poll calls met every 5 ms until it returns true or ctx is canceled.
func poll(ctx context.Context, met func() bool) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !met() {
		select {
		case <-ctx.Done():
			return ctxerr.Of(ctx)
		case <-tick.C:
		}
	}
	return nil
}
