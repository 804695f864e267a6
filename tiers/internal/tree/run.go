package tree

import (
	"errors"
	"slices"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/watch"
)

// MaxRun is the maximum length of a run: consecutive transactions of one origin that are applied
// under a single acquisition of the tree's lock. It bounds how long readers wait.
const MaxRun = 64

// Applied is the result of one transaction in a call to ApplyRun, as Apply would return it.
type Applied struct {
	Receipt tiers.Receipt
	Err     error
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
	t.prefetchRun(txns)
	perOp := make([]tiers.Result, len(txns[0].Ops)+len(txns)-1) // the others have one op each
	for i := range txns {
		n := len(txns[i].Ops)
		r, err := t.apply(at, from, first+uint64(i), &txns[i], perOp[:n:n])
		results, perOp = append(results, Applied{r, err}), perOp[n:]
	}
	t.mu.Unlock()
	t.changes.callbacks.flush()
	return results
}

// ApplyBatch applies a batch whose results are not needed on this member. It skips transactions
// that were already applied, and stops at a gap in the numbers or at an obsolete incarnation.
func (t *Tree) ApplyBatch(at int64, b *Batch) {
	for i := 0; i < len(b.Txns); {
		var err error
		t.mu.Lock()
		end := i + runLength(t.hub, b.Txns[i:])
		t.prefetchRun(b.Txns[i:end])
		for ; i < end; i++ {
			n := len(b.Txns[i].Ops)
			clear(t.results)
			t.results = slices.Grow(t.results[:0], n)[:n]
			_, err = t.apply(at, b.Origin, b.First+uint64(i), &b.Txns[i], t.results)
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
