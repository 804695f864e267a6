package agentserver

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// minDiscardSize is the size from which a queued response is worth tracking for a cancellation.
const minDiscardSize = 4 << 10

// request is an admitted read or transaction. Once it has completed, it is also the record of its
// response, so that the link's writer encodes the result directly from the tier's Pending.
type request struct {
	conn    *agentConn
	number  uint64
	size    int // bytes charged to the agent's quota
	session tiers.SessionID
	result  *tiers.Pending
	window  *sessionWindow // of its session; nil if the response never waits
	held    time.Duration  // for how long the response has waited for window

	// subtreeWeight is not 0 for a read that counts toward subtreeReads instead of the quota, and
	// unsent is then the size of its response.
	subtreeWeight, unsent int32
	reserved              *reservation // set only for a large subtree response

	arrival time.Time // set only for a transaction, whose response reports the session's lease

	watch *agentWatch // the watch that a read sets, or nil

	// discardable is set if an error may replace the response once the agent has canceled the
	// request. On a slow link, the retries of a large read would otherwise build a backlog. The agent
	// needs the result of a read that sets a watch, and may still wait for a canceled KindFollow.
	discardable bool
	// borrows is set if the request started while the pause was able to stop further ones. The
	// values in its response then cannot close the connection.
	borrows  bool
	canceled atomic.Bool
}

// newRequest returns the request for a frame that admit has accepted.
func (ac *agentConn) newRequest(f *protocol.Frame, session tiers.SessionID) *request {
	ac.mu.Lock()
	defer ac.mu.Unlock()
	return &request{
		conn: ac, number: f.Number, size: len(f.Body), session: session,
		borrows: ac.backlog.pause.armed(), window: ac.leases[ac.held[session]].window,
	}
}

// await responds when p completes. Until then, later reads can be ordered after the request.
func (r *request) await(p *tiers.Pending) {
	r.result = p
	r.conn.pending.add(r.session, r.number, p)
	if r.window != nil && !p.Answered() {
		r.window.start(r.number)
	}
	p.Then(func(receipt tiers.Receipt, _ error) {
		r.conn.pending.remove(r.session, r.number)
		r.respond(&receipt)
	})
}

// respondView responds with the result of a blocking read.
func (r *request) respondView(v *tiers.View, err error) {
	receipt := tiers.Receipt{Zxid: v.Zxid, View: *v}
	r.result = tiers.Completed(receipt, err)
	r.respond(&receipt)
}

// respond queues the response, and releases the request's quota.
func (r *request) respond(receipt *tiers.Receipt) {
	r.conn.confirmWatch(r.watch, receipt.View.Armed)
	size := protocol.ResponseSize(receipt)
	r.discardable = r.discardable && size >= minDiscardSize
	if r.discardable {
		r.conn.setCancel(r.number, func() { r.canceled.Store(true) })
	}
	response := protocol.Message{Kind: protocol.KindResponse, Number: r.number, Size: size, Record: r}
	if r.subtreeWeight != 0 {
		r.unsent = int32(max(size, viewFootprint(&receipt.View)))
		r.conn.subtrees.add(0, r.unsent)
		// The reads of all slots can complete together, which must not look like a slow agent.
		response.Size = min(int(r.unsent), maxUnsentSubtrees)
		if r.reserved != nil {
			response.Written = r.reserved.written
		}
		r.conn.link.Send(response)
		return
	}
	response.Shared = protocol.SharedPart(&receipt.View)
	if r.borrows {
		response.Borrowed = min(protocol.CurrentValuesSize(receipt), size)
	}
	if r.window != nil {
		r.window.send(&response, receipt)
	} else {
		r.conn.link.Send(response)
	}
	r.conn.quota.release(r.size)
}

// Code encodes the response. It implements wire.Record.
func (r *request) Code(c *wire.Codec) {
	receipt, err, _ := r.result.Result()
	if r.discardable {
		r.conn.clearCancel(r.number)
		if r.canceled.Load() {
			receipt, err = tiers.Receipt{}, context.Canceled
		}
	}
	if r.conn.server.hidesZxid() {
		receipt.Zxid, receipt.View.Zxid = 0, 0
	}
	response := protocol.EncodeResponse(&receipt, err)
	response.Held = int64(r.held)
	if !r.arrival.IsZero() {
		response.Safe = r.conn.leaseReport(r.session, r.arrival)
	}
	response.Code(c)
	if r.subtreeWeight != 0 {
		r.conn.subtrees.add(-r.subtreeWeight, -r.unsent)
		r.result = nil // the link retains r throughout the transfer
	}
	if r.reserved != nil {
		r.conn.server.responses.resize(r.reserved, encodedFootprint(c))
	}
}
