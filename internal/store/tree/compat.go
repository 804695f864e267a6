package tree

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// AllowExtendedOps enables the operations of tiers.Contract.ExtendedOps, and tiers.AutoCreate, at
// every feature level. It is for a tree that is not replicated, and must be called before the first
// Apply.
func (t *Tree) AllowExtendedOps() { t.changes.alwaysExtended = true }

// hasExtendedOps reports whether the tree executes the operations of tiers.Contract.ExtendedOps.
func (c *changes) hasExtendedOps() bool { return c.level >= Level3 || c.alwaysExtended }

// unknownOp is an op kind that no release executes.
const unknownOp tiers.OpKind = 0

// atLevel returns txn as the tree's feature level interprets it. A member of release 0.3.0 logs an
// extended op that it receives from an agent. Below level 3, every member must then reject that op
// with the same error as 0.3.0 does.
func (c *changes) atLevel(txn *tiers.Txn) *tiers.Txn {
	extended := func(op tiers.Op) bool { return op.Kind.IsExtended() }
	if c.hasExtendedOps() || !slices.ContainsFunc(txn.Ops, extended) {
		return txn
	}
	old := *txn
	old.Ops = slices.Clone(txn.Ops)
	for i := range old.Ops {
		if extended(old.Ops[i]) {
			old.Ops[i].Kind = unknownOp
		}
	}
	return &old
}
