package steps

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/tiers"
)

// Check returns the operation that requires the znode at path to exist.
func Check(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCheck, Path: path, Version: tiers.AnyVersion}
}

// Set returns the operation that sets the data of the znode at path, whatever its version.
func Set(path string, data []byte) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: data, Version: tiers.AnyVersion}
}

// Delete returns the operation that deletes the znode at path, whatever its version.
func Delete(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

// Apply commits ops in one transaction, for a caller that needs no results.
func Apply(ctx context.Context, t tiers.Tier, ops ...tiers.Op) error {
	return ApplyInSession(ctx, t, 0, ops...)
}

// ApplyInSession is like [Apply], but the transaction belongs to a session. It is ordered with the
// session's other transactions, and fails if the session has ended.
func ApplyInSession(ctx context.Context, t tiers.Tier, id tiers.SessionID, ops ...tiers.Op) error {
	_, err := tiers.Do(ctx, t, tiers.Txn{Session: id, Ops: ops})
	return err
}

// IgnoreMissing returns nil if err reports a missing znode, and otherwise err.
func IgnoreMissing(err error) error {
	if errors.Is(err, tiers.ErrNoNode) {
		return nil
	}
	return err
}
