package strong

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// Submit queues txn. One that is wrong by itself is refused at once, and takes no place in the log.
// Errors besides those of its ops: ErrTooLarge, ErrUnavailable, ErrNoSpace, ErrUnknownOutcome,
// ErrClosed.
func (t *Tier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if t.cleaner.isLargeClose(&txn) {
		return t.cleaner.close(ctx, txn)
	}
	return t.submit(ctx, txn)
}

// submit is Submit for a txn that fits into an entry.
func (t *Tier) submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if t.Level() == tree.FirstLevel { // members of release 0.1.0 can't read it
		txn.Note, txn.Ops = "", withoutAsOf(txn.Ops)
	}
	if r, err := t.tree.Preauthorize(&txn); err != nil {
		return tiers.Completed(r, err)
	}
	size := order.Size(&txn)
	if err := tooLarge(&txn, size, t.cfg.MaxTxn); err != nil {
		return t.refused(largestPath(&txn), err)
	}
	if r, err := t.tree.OverLimit(&txn); err != nil {
		return tiers.Completed(r, err)
	}
	now := time.Now()
	if err := t.mode.checkAvailable(now); err != nil {
		return t.refused(firstPath(&txn), err)
	}
	if err := t.space.checkWrite(&txn); err != nil {
		return t.refused(firstPath(&txn), err)
	}
	if r, err := t.tree.Refusal(t.self.origin(), &txn); err != nil {
		return tiers.Completed(r, err)
	}
	if !t.backlog.Pass(size) {
		return t.submitInTurn(ctx, txn, size)
	}
	return t.enter(ctx, txn, size, now)
}

// enter gives txn its place in the log's order.
func (t *Tier) enter(
	ctx context.Context, txn tiers.Txn, size int, now time.Time,
) *tiers.Pending {
	p := t.enqueue(txn, size, now, t.self.origin())
	t.traces.register(ctx, p)
	p.EndWith(ctx)
	return p
}

// submitInTurn gives txn its place while the log has enough to do: see order.Backlog.
func (t *Tier) submitInTurn(ctx context.Context, txn tiers.Txn, size int) *tiers.Pending {
	enter := func() *tiers.Pending {
		t.backlog.Count(size)
		return t.enter(ctx, txn, size, time.Now())
	}
	p := t.backlog.Submit(&txn, size, urgent(t.tree, &txn), enter, func(why error) *tiers.Pending {
		return t.refused(firstPath(&txn), why)
	})
	if p == nil {
		return enter()
	}
	p.EndWith(ctx)
	return p
}

// urgentBytes is how much data an urgent txn may have.
const urgentBytes = 16 << 10

// urgent tells whether txn goes ahead of others. It is about sessions and ephemerals alone, as are
// those that take and release locks, or about Strata's own settings, as where an operator limits
// who writes too much. It may check other znodes, too.
func urgent(t *tree.Tree, txn *tiers.Txn) bool {
	some, data := false, 0
	for i := range txn.Ops {
		op := &txn.Ops[i]
		data += len(op.Data)
		switch {
		case op.Kind == tiers.OpCheck:
			continue
		case op.Kind == tiers.OpOpenSession, op.Kind == tiers.OpCloseSession:
		case tiers.AtOrBelow(op.Path, tiers.OwnPath) && !tiers.AtOrBelow(op.Path, tiers.PiecesPath):
		case op.Kind == tiers.OpCreate:
			if !op.Mode.IsEphemeral() {
				return false
			}
		default:
			v, err := t.Read(tiers.Query{Path: op.Path, Want: tiers.WantStat,
				Caller: []tiers.Identity{{Scheme: "super"}}})
			if err != nil || v.Stat.EphemeralOwner == 0 {
				return false
			}
		}
		some = true
	}
	return some && data <= urgentBytes && len(txn.Ops) <= maxEphemeralsPerClose
}

func (t *Tier) refused(path string, why error) *tiers.Pending {
	return tiers.Completed(
		tiers.Receipt{Zxid: t.tree.Zxid()}, &tiers.OpError{Op: "submit", Path: path, Err: why},
	)
}

// Refusal returns why txn would be refused whatever the tree is like, with its receipt; nil: the
// leader decides.
//
// Deprecated: Submit does this by itself.
func (t *Tier) Refusal(txn *tiers.Txn) (tiers.Receipt, error) {
	return t.tree.Refusal(t.self.origin(), txn)
}

func firstPath(txn *tiers.Txn) string {
	if len(txn.Ops) == 0 {
		return ""
	}
	return txn.Ops[0].Path
}

// withoutAsOf returns ops as members of release 0.1.0 can read them.
func withoutAsOf(ops []tiers.Op) []tiers.Op {
	at := slices.IndexFunc(ops, func(o tiers.Op) bool { return o.AsOf != 0 })
	if at < 0 {
		return ops
	}
	ops = slices.Clone(ops)
	for i := range ops[at:] {
		ops[at+i].AsOf = 0
	}
	return ops
}
