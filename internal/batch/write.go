package batch

import (
	"context"
	"slices"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Write applies independent operations, and returns the error of each. It tries one transaction
// first. If that is rejected, it sends them all separately and concurrently, so the caller must
// limit their number.
func Write(ctx context.Context, t tiers.Tier, ops []tiers.Op) []error {
	if err := ctxerr.Of(ctx); err != nil {
		return slices.Repeat([]error{err}, len(ops))
	}
	submit := func(ops []tiers.Op) *tiers.Pending {
		return t.Submit(context.WithoutCancel(ctx), tiers.Txn{Ops: ops}) // Wait handles cancellation
	}

	// A transaction that a route refuses would be reported to operators as a misrouted client.
	lacksMulti := func(op tiers.Op) bool { return !t.Contract(op.Path).Multi }
	if len(ops) > 1 && !slices.ContainsFunc(ops, lacksMulti) {
		if _, err := submit(ops).Wait(ctx); err == nil || retry.Transient(err) || ctx.Err() != nil {
			return slices.Repeat([]error{err}, len(ops))
		}
	}

	sent, errs := make([]*tiers.Pending, len(ops)), make([]error, len(ops))
	for i, op := range ops {
		sent[i] = submit([]tiers.Op{op})
	}
	for i, p := range sent {
		_, errs[i] = p.Wait(ctx)
	}
	return errs
}
