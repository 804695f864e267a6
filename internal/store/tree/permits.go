package tree

import (
	"github.com/strata-coord/strata/internal/store/control"
	"github.com/strata-coord/strata/tiers"
)

// Permits reports whether the current state lets the caller of txn make its first change, and all
// its changes to Strata's own znodes. It is for decisions about a transaction that will not enter
// the log. The result is only as fresh as this replica.
func (t *Tree) Permits(txn *tiers.Txn) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if _, err := control.Authorize(controlState{&t.content}, txn); err != nil {
		return false
	}
	a := txnApplier{changes: &t.changes, txn: t.changes.atLevel(txn)}
	_, err := a.firstConflict()
	return err == nil
}
