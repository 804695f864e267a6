package tree

import "github.com/strata-coord/strata/tiers"

// OpRaiseCounter is the kind of the operation that raises a znode's counter to at least Op.Version.
// It needs a super user and Level5. A stored log can have one at a lower level, which fails. It is
// not among the public kinds, but shares their numbers in the Raft log.
const OpRaiseCounter tiers.OpKind = 13

// raiseCounter applies OpRaiseCounter. It fires no watch, because the children do not change.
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
