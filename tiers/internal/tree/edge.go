package tree

import (
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
)

// wellFormed tells what is wrong with an op on a znode in every state of the tree, after its create
// mode and its session; list is the ACL to store. That a path which can't be has no znode is among
// it.
func wellFormed(op *tiers.Op, caller []tiers.Identity) (list []tiers.ACL, err error) {
	switch op.Kind {
	case tiers.OpCreate:
		if !hasParent(op.Path) {
			return nil, tiers.ErrBadArguments
		}
		list, ok := access.Storable(op.ACL, caller)
		switch {
		case !ok:
			return nil, tiers.ErrInvalidACL
		case op.Path == "/" && !op.Mode.IsSequential():
			return nil, tiers.ErrNodeExists
		case !tiers.ValidPath(tiers.ParentPath(op.Path)):
			return nil, tiers.ErrNoNode
		}
		return list, nil
	case tiers.OpDelete:
		switch {
		case !hasParent(op.Path) || isReserved(op.Path):
			return nil, tiers.ErrBadArguments
		case !tiers.ValidPath(tiers.ParentPath(op.Path)):
			return nil, tiers.ErrNoNode
		}
		return nil, nil
	default:
		if !tiers.ValidPath(op.Path) {
			return nil, tiers.ErrBadArguments
		}
		if op.Kind != tiers.OpSetACL {
			return nil, nil
		}
		list, ok := access.Storable(op.ACL, caller)
		if !ok {
			return nil, tiers.ErrInvalidACL
		}
		return list, nil
	}
}

// Refusal is what Apply would answer to a txn of one op, where that is an error which follows from
// the txn alone. No error: the log must decide. What this copy of the tree shows is no reason to
// refuse: it may be behind, and its caller may have been told so by another client. It is not an
// answer in advance of txns of the same session that are not applied yet.
//
// Nothing is refused that an earlier check could have refused otherwise: not for a session that is
// not well here.
func (t *Tree) Refusal(from Origin, txn *tiers.Txn) (tiers.Receipt, error) {
	if len(txn.Ops) != 1 {
		return tiers.Receipt{}, nil
	}
	op := &txn.Ops[0]
	wrong := staticError(op, txn.Caller)
	if wrong == nil {
		return tiers.Receipt{}, nil // without a look at the tree, as for nearly all
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	a := txnApplier{changes: &t.changes, from: from, txn: txn}
	switch {
	case a.checkSession() != nil:
		return tiers.Receipt{}, nil
	case op.Kind == tiers.OpCreate && op.Mode.IsEphemeral() &&
		a.sessions.get(txn.Session) == nil && checkMode(op) == nil:
		return tiers.Receipt{}, nil // the session may be about to be opened
	}
	r := tiers.Receipt{Zxid: t.zxid, Results: []tiers.Result{{Err: wrong}}}
	return r, &tiers.OpError{Op: op.Kind.String(), Path: op.Path, Err: wrong}
}

// outright is what is wrong with an op on a znode by itself.
func staticError(op *tiers.Op, caller []tiers.Identity) error {
	switch op.Kind {
	case tiers.OpCreate:
		if err := checkMode(op); err != nil {
			return err
		}
	case tiers.OpDelete, tiers.OpSetData, tiers.OpSetACL, tiers.OpCheck:
	default:
		return nil
	}
	_, err := wellFormed(op, caller)
	return err
}
