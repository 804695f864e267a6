package steps

import (
	"context"
	"errors"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// Unchanged returns the check that the znode at path is still the one that stat describes, with
// the same data. Unlike a version, a zxid is not repeated when a znode is deleted and recreated.
func Unchanged(path string, stat *tiers.Stat) tiers.Op {
	return tiers.Op{Kind: tiers.OpCheckMzxid, Path: path, AsOf: stat.Mzxid}
}

// SameZnode returns the check that the znode at path is still the one that czxid created.
func SameZnode(path string, czxid tiers.Zxid) tiers.Op {
	return tiers.Op{Kind: tiers.OpCheckCzxid, Path: path, AsOf: czxid}
}

// Do is like tiers.Do for a transaction that may contain extended operations. If the tier does not
// support one of them, it fails with tiers.ErrContract and changes nothing.
func Do(ctx context.Context, t tiers.Tier, txn tiers.Txn) (tiers.Receipt, error) {
	first := slices.IndexFunc(txn.Ops, func(op tiers.Op) bool { return op.Kind.IsExtended() })
	if first < 0 {
		return tiers.Do(ctx, t, txn)
	}
	op := &txn.Ops[first]
	// A custom tier may ignore an operation that it does not know, so it must not receive one.
	contract := t.Contract(op.Path)
	if contract.ExtendedOps {
		return tiers.Do(ctx, t, txn)
	}
	_, err := contract.Refusal(&tiers.Txn{Ops: []tiers.Op{*op}})
	return tiers.Receipt{Results: tiers.FailedResults(len(txn.Ops), first, err)}, err
}

// DoIf is like [Do], but precedes the operations of txn with the given checks. The receipt has no
// results for the checks.
func DoIf(
	ctx context.Context, t tiers.Tier, checks []tiers.Op, txn tiers.Txn,
) (tiers.Receipt, error) {
	txn.Ops = slices.Concat(checks, txn.Ops)
	r, err := Do(ctx, t, txn)
	r.Results = r.Results[min(len(checks), len(r.Results)):]
	return r, err
}

// Unsupported reports whether a write had no effect because its tier does not support it.
func Unsupported(err error) bool {
	// A custom tier can give any error as the cause of an unknown outcome.
	return errors.Is(err, tiers.ErrContract) && !errors.Is(err, tiers.ErrUnknownOutcome)
}

// PreferChecks calls write with the given zxid checks. If they are not supported, as in some custom
// tiers, it calls write again without them. write must therefore also compare versions.
func PreferChecks[T any](checks []tiers.Op, write func(checks []tiers.Op) (T, error)) (T, error) {
	result, err := write(checks)
	if len(checks) > 0 && Unsupported(err) {
		return write(nil)
	}
	return result, err
}

// Swap is the write of a read-modify-write. It commits txn, which must compare versions, and adds
// the given [Unchanged] checks if they are supported; see [PreferChecks].
func Swap(
	ctx context.Context, t tiers.Tier, txn tiers.Txn, checks ...tiers.Op,
) (tiers.Receipt, error) {
	return PreferChecks(checks, func(checks []tiers.Op) (tiers.Receipt, error) {
		return DoIf(ctx, t, checks, txn)
	})
}

// SwapAfterFirst is like [Swap] for a transaction whose first operation must fail if it is applied
// twice. It inserts the checks after that operation, and their results into the receipt.
func SwapAfterFirst(
	ctx context.Context, t tiers.Tier, txn tiers.Txn, checks []tiers.Op,
) (tiers.Receipt, error) {
	ops := txn.Ops
	return PreferChecks(checks, func(checks []tiers.Op) (tiers.Receipt, error) {
		txn.Ops = slices.Concat(ops[:1], checks, ops[1:])
		return Do(ctx, t, txn)
	})
}

// IsConflict reports whether a conditional write was certainly not applied because another client
// changed the znode.
func IsConflict(err error) bool {
	// A custom tier can give any error as the cause of an unknown outcome.
	return !errors.Is(err, tiers.ErrUnknownOutcome) && (errors.Is(err, tiers.ErrBadVersion) ||
		errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrNodeExists))
}
