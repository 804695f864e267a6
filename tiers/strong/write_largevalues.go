package strong

import (
	"strings"

	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/tiers"
)

// This file recognizes the transactions that write large values, for membudget.Reclaimer. Their
// shape is the same for every interface and release; see package internal/recipe/large.

// inChunkStore reports whether op creates a chunk store or one of its znodes, or updates its guard.
func inChunkStore(op *tiers.Op) bool {
	return (op.Kind == tiers.OpCreate || op.Kind == tiers.OpSetData) &&
		strings.HasPrefix(op.Path, tiers.PiecesPath+"/")
}

// publishesLargeValue reports whether txn makes uploaded chunks a current or staged value. Such a
// transaction updates the guard of a chunk store, and writes a znode outside the stores.
func publishesLargeValue(txn *tiers.Txn) bool {
	var guard, value bool
	for i := range txn.Ops {
		op := &txn.Ops[i]
		if inChunkStore(op) {
			guard = true
		} else if !op.Kind.IsReadOnly() {
			value = true
		}
	}
	return guard && value
}

// requestsDrop reports whether txn only changes membudget.DropRequestPath, which requires a super
// user.
func requestsDrop(txn *tiers.Txn) bool {
	return len(txn.Ops) == 1 && txn.Ops[0].Path == membudget.DropRequestPath &&
		tiers.IsSuper(txn.Caller)
}

// observe notifies the budget if txn, whose result is p, succeeds in writing a large value.
func (m *memoryMonitor) observe(txn *tiers.Txn, p *tiers.Pending) {
	if !publishesLargeValue(txn) {
		return
	}
	p.Then(func(r tiers.Receipt, err error) {
		if err == nil {
			m.budget.WroteLarge(r.Zxid)
		}
	})
}

// largeWrite describes txn if it is a step in writing a large value, and otherwise returns nil. It
// also returns nil if the caller may not write the value, which must not cost others their history.
func (m *memoryMonitor) largeWrite(txn *tiers.Txn) *membudget.LargeWrite {
	for i := range txn.Ops {
		op := &txn.Ops[i]
		if !inChunkStore(op) && !manifest.Is(op.Path, op.Data) {
			continue
		}
		if !m.tree.Permits(txn) {
			return nil
		}
		w := &membudget.LargeWrite{Zxid: m.tree.Zxid()}
		if len(txn.Ops) == 1 && inChunkStore(op) { // only chunks are written on their own
			w.Store = tiers.ParentPath(op.Path)
		}
		return w
	}
	return nil
}
