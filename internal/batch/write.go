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
func Write(ctx context.Context, t tiers.Tier, ops []tiers.Op) []error {
	errs, rejection := writeTogether(ctx, t, ops)
	if errors.Is(rejection, tiers.ErrNotEmpty) {
		return deleteLeaves(ctx, t, ops)
	} else if rejection != nil {
		return writeSingly(ctx, t, ops)
	}
	return errs
}

var errNoTransaction = errors.New("the operations cannot share a transaction")

// writeTogether sends ops as one transaction. It returns either their final errors, or the reason
// why none was applied.
func writeTogether(ctx context.Context, t tiers.Tier, ops []tiers.Op) (errs []error, rejection error) {
	// A transaction that a route refuses would be reported to operators as a misrouted client.
	lacksMulti := func(op tiers.Op) bool { return !t.Contract(op.Path).Multi }
	if len(ops) < 2 || slices.ContainsFunc(ops, lacksMulti) || ctx.Err() != nil {
		return nil, errNoTransaction
	}
	txn := tiers.Txn{Ops: ops, Splittable: true}
	_, err := t.Submit(context.WithoutCancel(ctx), txn).Wait(ctx) // Wait handles cancellation
	if err == nil || retry.Transient(err) || ctx.Err() != nil {
		return slices.Repeat([]error{err}, len(ops)), nil
	}
	return nil, err
}

// writeSingly sends one request for each operation. After a transient error, it starts no further
// window, and the unsent operations get that error.
func writeSingly(ctx context.Context, t tiers.Tier, ops []tiers.Op) (errs []error) {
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
			sent[i] = t.Submit(context.WithoutCancel(ctx), tiers.Txn{Ops: []tiers.Op{op}})
		}
		for _, p := range sent {
			_, err := p.Wait(ctx)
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
func deleteLeaves(ctx context.Context, t tiers.Tier, ops []tiers.Op) []error {
	errs := findNotEmpty(ctx, t, ops)
	var indexes []int
	var leaves []tiers.Op
	for i := range ops {
		if errs[i] == nil {
			indexes, leaves = append(indexes, i), append(leaves, ops[i])
		}
	}

	leafErrs, rejection := writeTogether(ctx, t, leaves)
	if rejection != nil {
		leafErrs = writeSingly(ctx, t, leaves)
	}
	for n, i := range indexes {
		errs[i] = leafErrs[n]
	}
	return errs
}

// findNotEmpty returns ErrNotEmpty for each deletion that is known to fail with it, and otherwise
// nil. A denial takes precedence, or the caller would empty a znode that it may not delete. The
// permission belongs to the parent, so one attempt decides for all siblings.
func findNotEmpty(ctx context.Context, t tiers.Tier, ops []tiers.Op) []error {
	q := tiers.Query{Fresh: true}
	for i := range ops {
		q.Parts = append(q.Parts, tiers.Part{Path: ops[i].Path, Want: tiers.WantStat})
	}
	var attempts []tiers.Op
	byParent := make(map[string][]int) // the indexes of the znodes with children
	for i, r := range Follow(ctx, t, q) {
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
	for n, err := range writeSingly(ctx, t, attempts) {
		if !errors.Is(err, tiers.ErrNotEmpty) {
			continue
		}
		for _, i := range byParent[tiers.ParentPath(attempts[n].Path)] {
			errs[i] = &tiers.OpError{Op: "delete", Path: ops[i].Path, Err: tiers.ErrNotEmpty}
		}
	}
	return errs
}
