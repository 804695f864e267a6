package tree

import (
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/store/access"
	"github.com/strata-coord/strata/tiers"
)

// wellFormed checks the path and ACL of op, which do not depend on the tree's state, and returns
// the ACL to store. In ZooKeeper's order of checks, this follows the create mode and the session.
// An invalid parent path yields ErrNoNode, because no such znode can exist.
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
		case !migration.ValidPath(tiers.ParentPath(op.Path)): // any imported znode can be deleted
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

// Refusal returns the error that Apply would return for a single-op transaction, if that error does
// not depend on the tree's state. A nil error means that the transaction must go through the log.
// Refusal never rejects a transaction based on the local znodes, because this replica may lag
// behind what the client has learned from other clients. Its result is therefore also independent
// of the session's pending transactions.
//
// If the session is not valid on this member, Refusal returns nil, because Apply might report the
// session error first.
func (t *Tree) Refusal(from Origin, txn *tiers.Txn) (tiers.Receipt, error) {
	if len(txn.Ops) != 1 {
		return tiers.Receipt{}, nil
	}
	op := &txn.Ops[0]
	wrong := staticError(op, txn.Caller)
	if wrong == nil {
		return tiers.Receipt{}, nil // the common case, which takes no lock
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	a := txnApplier{changes: &t.changes, from: from, txn: txn}
	switch {
	case a.checkSession() != nil:
		return tiers.Receipt{}, nil
	case op.Kind == tiers.OpCreate && op.Mode.IsEphemeral() &&
		a.sessions.get(txn.Session) == nil && checkMode(op) == nil:
		return tiers.Receipt{}, nil // the transaction that opens the session may be pending
	}
	r := tiers.Receipt{Zxid: t.zxid, Results: []tiers.Result{{Err: wrong}}}
	return r, &tiers.OpError{Op: op.Kind.String(), Path: op.Path, Err: wrong}
}

// staticError returns the error that op causes regardless of the tree's state, or nil.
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
