package strong

import (
	"context"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// cancelUntilStart fails the queued read p if ctx is done before the read starts. The caller must
// call start before it executes the read, and skip the read if start returns an error. A read
// therefore never both reports a cancellation and sets a watch, which its caller would not remove.
func cancelUntilStart(ctx context.Context, p *tiers.Pending) (start func() error) {
	canceled := func() error { return &tiers.UnknownOutcomeError{Cause: ctxerr.Of(ctx)} }
	stop := context.AfterFunc(ctx, func() { p.Complete(tiers.Receipt{}, canceled()) })
	p.Then(func(tiers.Receipt, error) { stop() })
	return func() error {
		if !stop() {
			return canceled()
		}
		return nil
	}
}

// cancelWith lets ctx cancel f until it starts. It must be called before f is queued.
func cancelWith(ctx context.Context, f *order.Read) {
	if ctx.Done() != nil {
		f.Start = cancelUntilStart(ctx, &f.Pending)
	}
}

// followFunc starts a read that is ordered after an earlier request.
type followFunc = func(context.Context, tiers.Query, *tiers.Pending) *tiers.Pending

// followBacklog passes the read to follow once overload no longer delays the requests before it.
func (t *Tier) followBacklog(
	ctx context.Context, q tiers.Query, after *tiers.Pending, follow followFunc,
) *tiers.Pending {
	if ctx.Done() == nil {
		return t.backlog.Follow(ctx, q, after, follow)
	}
	// The backlog must not observe ctx, because it would fail a read that has already started.
	p := new(tiers.Pending)
	start := cancelUntilStart(ctx, p)
	in := t.backlog.Follow(context.WithoutCancel(ctx), q, after,
		func(_ context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
			if err := start(); err != nil {
				return tiers.Completed(tiers.Receipt{}, err)
			}
			return follow(ctx, q, after)
		})
	p.SetPlace(in.Place())
	in.Then(func(r tiers.Receipt, err error) { p.Complete(r, err) })
	return p
}
