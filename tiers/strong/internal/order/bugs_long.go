//go:build long

package order

import "github.com/strata-coord/strata/tiers"

// SwapLast injects a reordering bug: it swaps the last two transactions if they belong to the same
// session and neither has been sent.
func (o *Outbox) SwapLast() {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := len(o.txns)
	if n < 2 || o.txns[n-1].Txn.Session == 0 ||
		o.txns[n-1].Txn.Session != o.txns[n-2].Txn.Session ||
		!o.txns[n-2].sentAt.IsZero() {
		return
	}
	a, b := &o.txns[n-2], &o.txns[n-1]
	*a, *b = *b, *a
	a.number, b.number = b.number, a.number
}

// Before returns this member's unanswered transactions numbered below n, so that an injected bug
// can acknowledge them.
func (o *Outbox) Before(n uint64) (ps []*tiers.Pending) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range o.txns {
		if o.txns[i].number < n {
			ps = append(ps, o.txns[i].Pending)
		}
	}
	return ps
}
