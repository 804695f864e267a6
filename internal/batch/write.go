package batch

import (
	"context"
	"errors"
	"slices"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// writeWindow is the number of single writes in flight. A member queues at most 1,000 throttled
// writes of a client, which may run several commands.
const writeWindow = 256

// Write applies independent operations, and returns the error of each. It tries one transaction
// first. If that is rejected, it sends them separately.
//
// Every transaction begins with the given checks, which the tier must support. An operation whose
// check fails gets the error of that check.
func Write(ctx context.Context, t tiers.Tier, ops []tiers.Op, checks ...tiers.Op) []error {
	w := writer{t, checks}
	errs, rejection := w.writeTogether(ctx, ops)
	if errors.Is(rejection, tiers.ErrNotEmpty) {
		return w.deleteLeaves(ctx, ops)
	} else if rejection != nil {
		return w.writeSingly(ctx, ops)
	}
	return errs
}

// writer sends the transactions of one call to Write.
type writer struct {
	tier   tiers.Tier
	checks []tiers.Op
}

// submit sends txn after the checks. The caller observes ctx by waiting for the result.
func (w writer) submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	txn.Ops = slices.Concat(w.checks, txn.Ops)
	return w.tier.Submit(context.WithoutCancel(ctx), txn)
}

var errNoTransaction = errors.New("the operations cannot share a transaction")

// writeTogether sends ops as one transaction. It returns either their final errors, or the reason
// why none was applied.
func (w writer) writeTogether(ctx context.Context, ops []tiers.Op) (errs []error, rejection error) {
	// A transaction that a route refuses would be reported to operators as a misrouted client.
	lacksMulti := func(op tiers.Op) bool { return !w.tier.Contract(op.Path).Multi }
	if len(ops) < 2 || slices.ContainsFunc(ops, lacksMulti) || ctx.Err() != nil {
		return nil, errNoTransaction
	}
	_, err := w.submit(ctx, tiers.Txn{Ops: ops, Splittable: true}).Wait(ctx)
	if err == nil || retry.Transient(err) || ctx.Err() != nil {
		return slices.Repeat([]error{err}, len(ops)), nil
	}
	return nil, err
}

// writeSingly sends one request for each operation. After a transient error, it starts no further
// window, and the unsent operations get that error.
func (w writer) writeSingly(ctx context.Context, ops []tiers.Op) (errs []error) {
	var failure error
	for window := range slices.Chunk(ops, writeWindow) {
		if failure == nil {
			failure = ctxerr.Of(ctx)
		}
		if failure != nil {
			return append(errs, slices.Repeat([]error{failure}, len(ops)-len(errs))...)
		}

		sent := make([]*tiers.Pending, len(window))
		for i, op := range window {
			sent[i] = w.submit(ctx, tiers.Txn{Ops: []tiers.Op{op}})
		}
		for i, p := range sent {
			_, err := p.Wait(ctx)
			// The member has rejected a throttled write instead of queuing it; see tiers.Txn.Waits.
			if _, limited := errors.AsType[*tiers.LimitedError](err); limited && failure == nil {
				_, err = tiers.Do(ctx, w.tier, tiers.Txn{Ops: slices.Concat(w.checks, window[i:i+1])})
			}
			errs = append(errs, err)
			if retry.Transient(err) {
				failure = err
			}
		}
	}
	return errs
}

// deleteLeaves retries a transaction of deletions that has failed because a znode has children. It
// omits all such znodes, so that the others still need only one transaction.
func (w writer) deleteLeaves(ctx context.Context, ops []tiers.Op) []error {
	errs := w.findNotEmpty(ctx, ops)
	var indexes []int
	var leaves []tiers.Op
	for i := range ops {
		if errs[i] == nil {
			indexes, leaves = append(indexes, i), append(leaves, ops[i])
		}
	}

	leafErrs, rejection := w.writeTogether(ctx, leaves)
	if rejection != nil {
		leafErrs = w.writeSingly(ctx, leaves)
	}
	for n, i := range indexes {
		errs[i] = leafErrs[n]
	}
	return errs
}

// findNotEmpty returns ErrNotEmpty for each deletion that is known to fail with it, and otherwise
// nil. A denial takes precedence, or the caller would empty a znode that it may not delete. The
// permission belongs to the parent, so one attempt decides for all siblings.
func (w writer) findNotEmpty(ctx context.Context, ops []tiers.Op) []error {
	q := tiers.Query{Fresh: true}
	for i := range ops {
		q.Parts = append(q.Parts, tiers.Part{Path: ops[i].Path, Want: tiers.WantStat})
	}
	var attempts []tiers.Op
	byParent := make(map[string][]int) // the indexes of the znodes with children
	for i, r := range Follow(ctx, w.tier, q) {
		if r.View.Stat.NumChildren == 0 || ops[i].Kind != tiers.OpDelete {
			continue
		}
		parent := tiers.ParentPath(ops[i].Path)
		if byParent[parent] == nil {
			attempts = append(attempts, ops[i])
		}
		byParent[parent] = append(byParent[parent], i)
	}

	errs := make([]error, len(ops))
	for n, err := range w.writeSingly(ctx, attempts) {
		if !errors.Is(err, tiers.ErrNotEmpty) {
			continue
		}
		for _, i := range byParent[tiers.ParentPath(attempts[n].Path)] {
			errs[i] = &tiers.OpError{Op: "delete", Path: ops[i].Path, Err: tiers.ErrNotEmpty}
		}
	}
	return errs
}
