package throttle

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
)

// errSplit refuses a splittable request; see tiers.Txn.Splittable.
var errSplit = fmt.Errorf("%w: a rate limit applies to this batch: send its requests separately",
	tiers.ErrBadArguments)

// limitsParts reports whether a limit applies to reading any path of q. It ignores the kind of a
// Stat part, because a Stat can show that there are no data or children to read.
func (p *limitedTier) limitsParts(q *tiers.Query) bool {
	for _, part := range q.Parts {
		wants := []tiers.Want{part.Want}
		if part.Want == tiers.WantStat {
			wants = []tiers.Want{tiers.WantStat, tiers.WantData, tiers.WantChildren}
		}
		for _, want := range wants {
			if p.limits(q.Caller, q.Session, gate.Request{Op: readOp(want), Path: part.Path}) {
				return true
			}
		}
	}
	return false
}

// scanUnlessLimited executes a splittable scan, but refuses it if a limit applies to reading its
// root or any of its entries. Only the page shows which paths those are.
func (p *limitedTier) scanUnlessLimited(ctx context.Context, q tiers.Query) (tiers.View, error) {
	limited := func(path string) bool {
		return p.limits(q.Caller, q.Session, gate.Request{Op: readOp(q.Want), Path: path}) ||
			q.Scan != nil && q.Scan.Want != tiers.WantNothing &&
				p.limits(q.Caller, q.Session, gate.Request{Op: readOp(q.Scan.Want), Path: path})
	}
	refusal := &tiers.OpError{Op: "read", Path: q.Path, Err: errSplit}
	if limited(q.Path) {
		return tiers.View{}, refusal
	}
	v, err := p.Tier.Read(ctx, q)
	if v.Page != nil &&
		slices.ContainsFunc(v.Page.Entries, func(e tiers.Entry) bool { return limited(e.Path) }) {
		return tiers.View{}, refusal
	}
	return v, err
}

// limitsOps reports whether a limit applies to txn, or to any of its operations by itself.
func (p *limitedTier) limitsOps(txn *tiers.Txn) bool {
	for i := range txn.Ops {
		if p.limits(txn.Caller, txn.Session, requestOf(&tiers.Txn{Ops: txn.Ops[i : i+1]})) {
			return true
		}
	}
	return p.limits(txn.Caller, txn.Session, requestOf(txn))
}

// limits reports whether a limit applies to r. If so, the limit counts the refused batch as one
// request.
func (p *limitedTier) limits(caller []tiers.Identity, id tiers.SessionID, r gate.Request) bool {
	r.Bytes = headerSize
	ticket, no := p.admit(caller, id, &r)
	if ticket != nil {
		ticket.Done(time.Now(), headerSize)
	}
	return ticket != nil || no != nil
}
