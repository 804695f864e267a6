package memtier

import "github.com/strata-coord/strata/tiers"

// checkSupported returns the index of the first operation of txn that the tier rejects, and the
// error.
func (t *Tier) checkSupported(txn *tiers.Txn) (int, error) {
	if i, err := t.contract.Refusal(txn); err != nil {
		return i, err
	}
	for i := range txn.Ops {
		if op := &txn.Ops[i]; op.Kind == tiers.OpDelete && t.mounts[op.Path] {
			return i, &tiers.OpError{
				Op:   op.Kind.String(),
				Path: op.Path,
				Err:  tiers.ErrBadArguments,
			}
		}
	}
	return 0, nil
}
