package eventual

import (
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
)

const strongHint = "route the path to the strong tier"

func refuse(txn *tiers.Txn, feature, hint string) error {
	path := ""
	if len(txn.Ops) > 0 {
		path = txn.Ops[0].Path
	}
	return &tiers.ContractError{Tier: "eventual", Path: path, What: feature, Hint: hint}
}

// check validates txn against the tier's contract. It returns the ACL to store, or nil for the open
// ACL.
func (w *writer) check(txn *tiers.Txn) (acl []tiers.ACL, err error) {
	if len(txn.Ops) == 0 {
		return nil, nil
	}
	if len(txn.Ops) > 1 {
		return nil, refuse(txn, fmt.Sprintf("a transaction with %d operations", len(txn.Ops)),
			"submit the operations separately, or "+strongHint)
	}
	op := &txn.Ops[0]
	switch op.Kind {
	case tiers.OpCreate:
		if err := checkMode(op); err != nil {
			return nil, err
		}
		if op.Mode.IsSequential() && w.t.cfg.Number == nil {
			return nil, refuse(txn, "a sequential create",
				"give the znode a unique name, or "+strongHint)
		}
		return w.checkACL(txn)
	case tiers.OpDelete, tiers.OpSetData, tiers.OpSetACL:
		if op.Version != tiers.AnyVersion {
			return nil, refuse(txn, "a conditional "+op.Kind.String(),
				"use version -1, or "+strongHint)
		}
		if op.Kind == tiers.OpSetACL {
			return w.checkACL(txn)
		}
	case tiers.OpCheck:
		return nil, refuse(txn, "a version check", strongHint)
	case tiers.OpGet, tiers.OpCheckMissing, tiers.OpCheckMzxid, tiers.OpCheckCzxid:
		return nil, refuse(txn, "a "+op.Kind.String()+" operation", strongHint)
	case tiers.OpOpenSession, tiers.OpCloseSession:
	default:
		return nil, fmt.Errorf("%w: unknown operation %d", tiers.ErrBadArguments, op.Kind)
	}
	return nil, nil
}

// checkMode validates the mode and the TTL of a create operation.
func checkMode(op *tiers.Op) error {
	switch {
	case op.Mode < tiers.Persistent || op.Mode > tiers.ContainerSequential:
		return fmt.Errorf("%w: unknown create mode %d", tiers.ErrBadArguments, op.Mode)
	case op.Mode.IsTTL() && (op.TTL < time.Millisecond || op.TTL > tiers.MaxTTL),
		!op.Mode.IsTTL() && op.TTL != 0:
		return fmt.Errorf("%w: invalid TTL %v for this create mode", tiers.ErrBadArguments, op.TTL)
	}
	return nil
}

func (w *writer) checkACL(txn *tiers.Txn) ([]tiers.ACL, error) {
	list, ok := access.Storable(txn.Ops[0].ACL, txn.Caller)
	switch {
	case !ok:
		return nil, tiers.ErrInvalidACL
	case len(list) > tiers.MaxACL:
		return nil, fmt.Errorf("%w: the ACL has more than %d entries", tiers.ErrInvalidACL, tiers.MaxACL)
	case len(list) == 1 && list[0] == tiers.OpenACL[0]:
		return nil, nil
	}
	if old := w.t.replicator.legacyPeer(); old != "" {
		return nil, refuse(txn, "a restrictive ACL while member "+old+" runs release 0.1.0",
			"upgrade that member, or "+strongHint)
	}
	return list, nil
}
