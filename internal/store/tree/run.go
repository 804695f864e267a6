package tree

import (
	"errors"
	"slices"

	"github.com/strata-coord/strata/internal/store/autocreate"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// MaxRun is the maximum length of a run: consecutive transactions of one origin that are applied
// under a single acquisition of the tree's lock. It bounds how long readers wait.
const MaxRun = 64

// Applied is the result of one transaction. It has only the fields of tiers.Receipt that a write
// sets, because a whole receipt is expensive to copy.
type Applied struct {
	Zxid    tiers.Zxid
	Results []tiers.Result
	Write   tiers.WriteID
	Err     error
}

// Receipt returns the transaction's receipt.
func (a *Applied) Receipt() tiers.Receipt {
	return tiers.Receipt{Zxid: a.Zxid, Results: a.Results, Write: a.Write}
}

// ApplyRun applies one or more leading transactions of txns under a single acquisition of the
// tree's lock, and appends their results to the given slice. The caller must deliver those results
// before it calls ApplyRun for the remaining transactions.
//
// Only the first transaction of each call can trigger a watch or a session callback. A notification
// therefore never overtakes the response to an earlier transaction.
func (t *Tree) ApplyRun(
	at int64, from Origin, first uint64, txns []tiers.Txn, results []Applied,
) []Applied {
	t.mu.Lock()
	txns = txns[:runLength(t.hub, txns)]
	var hints [MaxRun]hint
	t.prefetchRun(txns, &hints)
	perOp := make([]tiers.Result, len(txns[0].Ops)+len(txns)-1) // the others have one op each
	a := txnApplier{changes: &t.changes, from: from}
	for i := range txns {
		n := len(txns[i].Ops)
		a.hint = hints[i]
		r := t.apply(&a, at, first+uint64(i), &txns[i], perOp[:n:n])
		if r.Err == nil {
			t.listQueues(&txns[i], r.Results)
		}
		results = append(results, r)
		perOp = perOp[n:]
	}
	t.mu.Unlock()
	t.changes.callbacks.flush()
	return results
}

// ApplyBatch applies a batch whose results are not needed on this member. It skips transactions
// that were already applied, and stops at a gap in the numbers or at an obsolete incarnation.
func (t *Tree) ApplyBatch(at int64, b *Batch) {
	var hints [MaxRun]hint
	for i := 0; i < len(b.Txns); {
		var err error
		t.mu.Lock()
		end := i + runLength(t.hub, b.Txns[i:])
		t.prefetchRun(b.Txns[i:end], &hints)
		a := txnApplier{changes: &t.changes, from: b.Origin}
		for start := i; i < end; i++ {
			a.hint = hints[i-start]
			n := len(b.Txns[i].Ops)
			clear(t.results)
			t.results = slices.Grow(t.results[:0], n)[:n]
			err = t.apply(&a, at, b.First+uint64(i), &b.Txns[i], t.results).Err
		}
		if cap(t.results) > maxRetainedCap {
			t.results = nil
		}
		t.mu.Unlock()
		t.changes.callbacks.flush()
		if errors.Is(err, ErrGap) || errors.Is(err, ErrOldIncarnation) {
			return
		}
	}
}

// runLength returns how many leading transactions of txns can be applied under one acquisition of
// the tree's lock; see ApplyRun.
func runLength(hub *watch.Hub, txns []tiers.Txn) int {
	limit := min(len(txns), MaxRun)
	if limit == 1 || !isSimple(&txns[0]) {
		return 1
	}
	anyWatch := hub.Any()
	for i := 1; i < limit; i++ {
		if !isSimple(&txns[i]) || anyWatch && mayTriggerWatch(hub, &txns[i].Ops[0]) {
			return i
		}
	}
	return limit
}

// isSimple reports whether txn consists of a single operation on a znode.
func isSimple(txn *tiers.Txn) bool {
	return len(txn.Ops) == 1 && txn.Ops[0].Kind >= tiers.OpCreate && txn.Ops[0].Kind <= tiers.OpCheck
}

// mayTriggerWatch reports whether op could trigger a watch if it succeeds.
func mayTriggerWatch(hub *watch.Hub, op *tiers.Op) bool {
	for path := range autocreate.Paths(op) {
		if hub.Covers(tiers.ParentPath(path)) {
			return true
		}
	}
	switch op.Kind {
	case tiers.OpSetData:
		return hub.Covers(op.Path)
	case tiers.OpCreate, tiers.OpDelete:
		// Assume that a sequential create triggers a watch, because its final path is not known
		// yet.
		return op.Mode.IsSequential() || !hasParent(op.Path) || hub.Covers(op.Path) ||
			hub.Covers(tiers.ParentPath(op.Path))
	default:
		return false
	}
}
