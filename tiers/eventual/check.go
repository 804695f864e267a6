package eventual

import (
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/access"
)

const strongHint = "route the path to the strong tier"

func refuse(txn *tiers.Txn, what, hint string) error {
	path := ""
	if len(txn.Ops) > 0 {
		path = txn.Ops[0].Path
	}
	return &tiers.ContractError{Tier: "eventual", Path: path, What: what, Hint: hint}
}

// check validates txn against the tier's contract. It returns the ACL to store, or nil for the open
// ACL.
func (w *writer) check(txn *tiers.Txn) (acl []tiers.ACL, err error) {
	if len(txn.Ops) == 0 {
		return nil, nil
	}
	if len(txn.Ops) > 1 {
		return nil, refuse(txn, fmt.Sprintf("a txn of %d ops", len(txn.Ops)),
			"send the ops one by one, or "+strongHint)
	}
	op := &txn.Ops[0]
	switch op.Kind {
	case tiers.OpCreate:
		if err := checkMode(op); err != nil {
			return nil, err
		}
		if op.Mode.IsSequential() && w.t.cfg.Number == nil {
			return nil, refuse(txn, "a sequential create",
				"name the znode by something unique, or "+strongHint)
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
		return nil, refuse(txn, "a check", strongHint)
	case tiers.OpOpenSession, tiers.OpCloseSession:
	default:
		return nil, fmt.Errorf("%w: op %d", tiers.ErrBadArguments, op.Kind)
	}
	return nil, nil
}

// checkMode validates the mode and the TTL of a create operation.
func checkMode(op *tiers.Op) error {
	switch {
	case op.Mode < tiers.Persistent || op.Mode > tiers.ContainerSequential:
		return fmt.Errorf("%w: create mode %d", tiers.ErrBadArguments, op.Mode)
	case op.Mode.IsTTL() && (op.TTL < time.Millisecond || op.TTL > tiers.MaxTTL),
		!op.Mode.IsTTL() && op.TTL != 0:
		return fmt.Errorf("%w: a TTL of %v", tiers.ErrBadArguments, op.TTL)
	}
	return nil
}

func (w *writer) checkACL(txn *tiers.Txn) ([]tiers.ACL, error) {
	list, ok := access.Storable(txn.Ops[0].ACL, txn.Caller)
	switch {
	case !ok:
		return nil, tiers.ErrInvalidACL
	case len(list) > tiers.MaxACL:
		return nil, fmt.Errorf("%w: it has more than %d entries", tiers.ErrInvalidACL, tiers.MaxACL)
	case len(list) == 1 && list[0] == tiers.OpenACL[0]:
		return nil, nil
	}
	if old := w.t.replicator.legacyPeer(); old != "" {
		return nil, refuse(txn, "an access control list beside member "+old+" of release 0.1.0",
			"exchange that member, or "+strongHint)
	}
	return list, nil
}
