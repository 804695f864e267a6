package agentclient

import (
	"fmt"
	"maps"
	"slices"

	"github.com/strata-coord/strata/internal/delayed"
	"github.com/strata-coord/strata/tiers"
)

// A request can itself be what breaks a connection, for example on a path that loses large packets.
// The dispatcher therefore resends no request whose caller has stopped waiting, and resends the
// deletes that release locks ahead of the requests of other sessions.

var errAbandoned = fmt.Errorf("%w, and the request was not resent because its caller had stopped waiting", errConnLost)

// callOf returns the request of p, or nil if p does not belong to this dispatcher.
func (d *dispatcher) callOf(p *tiers.Pending) *call {
	if x, ok := p.Place().Order.(*call); ok && x.owner == d {
		return x
	}
	return nil
}

var _ delayed.Txn[tiers.WriteID] = (*call)(nil)

// Withdraw is called through the tiers.Place of x when its caller stops waiting. It returns false,
// because a member may already have received x, so the outcome is unknown.
//
// A write that is still queued behind a transfer is not sent at all, because the retries of its
// caller would otherwise build a backlog. That is safe only with Txn.Waits, because no later
// request then depends on the write.
func (x *call) Withdraw(cause error) bool {
	d := x.owner
	d.mu.Lock()
	defer d.mu.Unlock()
	*x.abandonment() = d.last
	if w := x.write; w != nil && w.txn.Waits && d.link != nil && d.calls[x.number] == x &&
		x.departure.Withdraw() {
		d.drop(x, cause)
	}
	return false
}

// WriteID completes the interface of Withdraw. Only members assign such IDs.
func (*call) WriteID() tiers.WriteID { return tiers.WriteID{} }

// markAbandoned keeps x from being sent on a later connection.
func (x *call) markAbandoned() {
	d := x.owner
	d.mu.Lock()
	defer d.mu.Unlock()
	*x.abandonment() = d.last
}

// abandonment returns the field that records when the caller of x stopped waiting.
func (x *call) abandonment() *uint64 {
	if x.write != nil {
		return &x.write.abandonedAt
	}
	return &x.abandonedAt
}

// resendAll sends the outstanding requests on a new connection, each session's in order. The
// recovery must have settled the unanswered writes. Callers hold mu.
func (d *dispatcher) resendAll() {
	numbers := slices.Sorted(maps.Keys(d.calls))
	numbers = d.sendReleases(slices.DeleteFunc(numbers, func(n uint64) bool {
		return d.calls[n].link != nil
	}))
	dropped := make(map[writeStream][]*call) // since the last write that was not abandoned
	for _, n := range numbers {
		x := d.calls[n]
		w := x.write
		if *x.abandonment() != 0 {
			d.drop(x, errAbandoned)
			if w != nil && w.holder != nil {
				dropped[w.stream()] = append(dropped[w.stream()], x)
			}
			continue
		}
		if w != nil {
			d.markGaps(dropped[w.stream()], n)
			delete(dropped, w.stream())
		}
		d.dispatch(n, x)
	}
}

// sendReleases sends those of the given requests that release a lock and follow no other request of
// their session. It returns the rest. Callers hold mu.
func (d *dispatcher) sendReleases(numbers []uint64) (rest []uint64) {
	waiting := make(map[tiers.SessionID]bool)
	for _, n := range numbers {
		x := d.calls[n]
		if x.isRelease() && *x.abandonment() == 0 && !waiting[x.session()] {
			d.transmit(d.link, n, x, true) // as an urgent message, it shares no write with the rest
			continue
		}
		waiting[x.session()] = true
		rest = append(rest, n)
	}
	return rest
}

// writeStream identifies the writes among which no gap may arise.
type writeStream struct {
	holder     *heldSession
	replicated bool
}

func (w *write) stream() writeStream { return writeStream{w.holder, w.replicated} }

// drop completes an abandoned request instead of sending it. Callers hold mu.
func (d *dispatcher) drop(x *call, cause error) {
	delete(d.calls, x.number)
	w := x.write
	if w == nil {
		d.c.inbox.put(func() { x.done(nil, cause) })
		return
	}
	if w.strict {
		d.c.sessions.markLost(w, x.number)
	}
	d.c.inbox.put(func() {
		d.c.sessions.complete(w, tiers.Receipt{}, &tiers.UnknownOutcomeError{Cause: cause})
	})
}

// markGaps stops the write with number n and its successors, if it was submitted while the caller
// of a dropped write was still waiting. A write that was submitted later does not depend on the
// dropped one. Callers hold mu.
func (d *dispatcher) markGaps(dropped []*call, n uint64) {
	for _, x := range dropped {
		if n <= x.write.abandonedAt {
			d.c.sessions.markLost(x.write, x.number)
		}
	}
}

// isRelease reports whether x only deletes znodes in a session, as the release of a lock does. A
// write with credentials does not qualify, because it must follow its login.
func (x *call) isRelease() bool {
	w := x.write
	return w != nil && w.holder != nil && len(w.txn.Caller) == 0 &&
		!slices.ContainsFunc(w.txn.Ops, func(o tiers.Op) bool { return o.Kind != tiers.OpDelete })
}
