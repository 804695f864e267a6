package tree

import "github.com/strata-coord/strata/tiers"

// raiseCounter applies seqgap.OpRaise. It fires no watch, because the children do not change.
func (a *txnApplier) raiseCounter(op *tiers.Op) error {
	z := a.znode(op.Path)
	switch {
	case !tiers.IsSuper(a.txn.Caller):
		return tiers.ErrNoAuth
	case z == nil:
		return tiers.ErrNoNode
	case z.kind == ephemeral:
		return tiers.ErrEphemeral
	case z.creates >= 0 && z.creates < op.Version: // an imported counter may be negative
		z.creates = op.Version
		a.edit(op.Path, z)
	}
	return nil
}
