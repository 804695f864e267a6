package tree

import (
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

// This file implements the operations that change nothing.

// check evaluates a check of any kind.
func (a *txnApplier) check(op *tiers.Op) error {
	if op.Kind == tiers.OpCheckMissing {
		// No permission is needed, because the error of a read also reveals that a znode exists.
		if a.exists(op.Path) {
			return tiers.ErrNodeExists
		}
		_, err := wellFormed(op, nil)
		return err
	}
	var z state
	if _, _, err := a.target(op, &z); err != nil {
		return err
	}
	var holds bool
	switch op.Kind {
	case tiers.OpCheckMzxid:
		holds = op.AsOf == z.mzxid
	case tiers.OpCheckCzxid:
		holds = op.AsOf == z.czxid
	default:
		holds = op.Version == tiers.AnyVersion || op.Version == z.version
	}
	if !holds {
		return tiers.ErrBadVersion
	}
	return nil
}

// get reads a znode as the earlier ops of the transaction have left it.
func (a *txnApplier) get(op *tiers.Op, r *tiers.Result) error {
	if !a.exists(op.Path) {
		_, err := wellFormed(op, nil)
		return err
	}
	var z state
	if _, _, err := a.target(op, &z); err != nil {
		return err
	}
	a.readBytes += len(op.Path) + len(z.data)
	if a.readBytes > tiers.MaxReadBytes {
		return fmt.Errorf("%w: its reads return more than %d bytes", tiers.ErrTooLarge,
			tiers.MaxReadBytes)
	}
	data := z.data
	r.Path, r.Stat, r.Data = op.Path, z.stat(), &data
	return nil
}
