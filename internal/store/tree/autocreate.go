package tree

import (
	"errors"
	"slices"

	"github.com/strata-coord/strata/internal/store/autocreate"
	"github.com/strata-coord/strata/tiers"
)

// This file implements tiers.AutoCreate, which exists from Level4.

// expand returns the creates that replace op, whose first attempt has returned err, or nil if that
// is its result. It does not modify the tree.
func (a *txnApplier) expand(op *tiers.Op, err error) []tiers.Op {
	if !errors.Is(err, tiers.ErrNoNode) || a.level < Level4 && !a.alwaysExtended {
		return nil
	}
	return autocreate.Expand(op, a.exists, &a.ancestorCost)
}

// autoCreate applies op after its first attempt has returned err, by creating the missing znodes.
func (a *txnApplier) autoCreate(op *tiers.Op, r *tiers.Result, err error) error {
	if err == nil {
		return nil
	}
	creates := a.expand(op, err)
	for i := range creates {
		if err = a.create(&creates[i], r); err != nil {
			return autocreate.Error(op, &creates[i], err)
		}
	}
	return err
}

// LacksAncestors reports whether txn would create an ancestor through tiers.AutoCreate if it were
// applied now.
func (t *Tree) LacksAncestors(txn *tiers.Txn) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.ContainsFunc(txn.Ops, func(op tiers.Op) bool {
		return op.AutoCreate.Levels > 0 && !t.exists(tiers.ParentPath(op.Path))
	})
}
