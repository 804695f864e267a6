package tree

import (
	"errors"

	"github.com/strata-coord/strata/internal/store/autocreate"
	"github.com/strata-coord/strata/tiers"
)

// Predict returns the receipt and error with which txn would fail if it were applied to the current
// state. A nil error means that txn may succeed and must go through the log. That is also the
// result if the member's preceding transaction, whose number is given, has not been applied yet, or
// if the failure would depend on the session, a seal (see Seal), a quota, control-plane
// authorization or an earlier op of txn.
//
// The prediction is only as fresh as this replica. It may be reported to a client only if the
// replica has applied every write that was acknowledged before the client's request.
func (t *Tree) Predict(from Origin, after uint64, txn *tiers.Txn) (tiers.Receipt, error) {
	if needsAuthorization(txn) {
		return tiers.Receipt{}, nil
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	a := txnApplier{changes: &t.changes, from: from, txn: t.changes.atLevel(txn)}
	i, err := a.firstConflict()
	if err == nil || a.checkSession() != nil ||
		t.writes.sealed(sealKey{Session: txn.Session, Request: txn.Request}) {
		return tiers.Receipt{}, nil
	}
	if last, _ := t.writes.last(from); last < after {
		return tiers.Receipt{}, nil
	}
	op := &txn.Ops[i]
	return tiers.Receipt{Zxid: t.zxid, Results: tiers.FailedResults(len(txn.Ops), i, err)},
		&tiers.OpError{Op: op.Kind.String(), Path: op.Path, Err: err}
}

// firstConflict evaluates the ops up to and including the first that would change the tree, and
// returns the one that conflicts with the current state. It does not modify the tree.
func (a *txnApplier) firstConflict() (index int, err error) {
	for i := range a.txn.Ops {
		op := &a.txn.Ops[i]
		err := a.dryRun(op)
		if creates := a.expand(op, err); creates != nil {
			err = autocreate.Error(op, &creates[0], a.dryRun(&creates[0]))
		}
		if isConflict(err) {
			return i, err
		} else if err != nil || !op.Kind.IsReadOnly() {
			break
		}
	}
	return 0, nil
}

// dryRun performs the checks of op that precede quotas and validation rules.
func (a *txnApplier) dryRun(op *tiers.Op) error {
	switch op.Kind {
	case tiers.OpCreate:
		_, err := a.creatable(op)
		return err
	case tiers.OpDelete:
		_, err := a.deletable(op)
		return err
	case tiers.OpCheck, tiers.OpCheckMissing, tiers.OpCheckMzxid, tiers.OpCheckCzxid:
		return a.check(op)
	case tiers.OpGet:
		return a.get(op, new(tiers.Result))
	case tiers.OpSetData, tiers.OpSetACL:
		var z state
		_, _, err := a.target(op, &z)
		if err != nil || op.Version == tiers.AnyVersion {
			return err
		}
		version := z.aversion
		if op.Kind == tiers.OpSetData {
			if _, limited := a.quotas.nearest(op.Path); limited && len(op.Data) > len(z.data) {
				return nil // a quota error takes precedence, and the leader decides on enforcement
			}
			version = z.version
		}
		if op.Version != version {
			return tiers.ErrBadVersion
		}
	default:
	}
	return nil
}

// isConflict reports whether err results from the state of the znodes that an op names.
func isConflict(err error) bool {
	return err != nil && (errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrNodeExists) ||
		errors.Is(err, tiers.ErrNoAuth) || errors.Is(err, tiers.ErrBadVersion) ||
		errors.Is(err, tiers.ErrNotEmpty) || errors.Is(err, tiers.ErrEphemeral))
}
