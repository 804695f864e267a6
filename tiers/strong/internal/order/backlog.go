package order

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/delayed"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

const (
	// targetDelay is how much work, measured in commit time, this member may have in flight before
	// further writes wait in the backlog. It keeps the log busy while limiting the delay of urgent
	// writes to about the same time.
	targetDelay = 100 * time.Millisecond
	// minWindow is the amount of transaction data, in bytes including overhead, that a member may
	// always have in flight. It is the same on all members, so that they get similar shares of the
	// log under overload.
	minWindow = 256 << 10
	// initialWindow limits the transaction data in flight until the commit rate has been measured.
	initialWindow = 2 << 20
	// txnCost is the fixed overhead of a transaction, expressed in bytes.
	txnCost = 512
	// quantum is how many bytes a delayed session may submit per round-robin turn. A larger
	// transaction needs several turns, so small writes do not wait behind the large writes of all
	// other sessions.
	quantum = 16 << 10
	// minShare keeps urgent writes, which bypass the backlog, from starving the delayed ones: at
	// least 1/minShare of the committed bytes go to delayed writes.
	minShare = 5

	// maxRetryableWait is how long overload may delay a transaction without a session before it is
	// rejected, if its caller can wait and retry by itself; see tiers.Txn.Waits.
	maxRetryableWait = time.Second
)

// costOf returns how much a transaction of the given size counts toward the limit on data in
// flight: its bytes plus a fixed overhead.
func costOf(size int) int64 { return int64(size) + txnCost }

// Backlog applies backpressure. It delays transactions while the log is saturated, so that urgent
// transactions do not queue behind them on this member or on the leader. Delayed transactions have
// no sequence number yet.
//
// Order within a session is preserved: once one of its transactions is delayed, its later requests
// wait too. Sessions are served round-robin, and each transaction without a session counts as its
// own session. A Backlog is safe for concurrent use.
type Backlog struct {
	outbox *Outbox
	// stallTimeout is how long the backlog waits without any transaction completing. It then stops
	// delaying requests, so that they time out and report the outage. quorumRTT returns the
	// round-trip time to a quorum. Both fields are constant.
	stallTimeout time.Duration
	quorumRTT    func() time.Duration
	narrow       bool // constant; see Narrow
	wake         notify.Signal

	busy      atomic.Bool  // the backlog is not empty; written under mu
	window    atomic.Int64 // cost that may be in flight; written by Run
	saturated atomic.Bool  // the log was saturated at the last check; written by Run

	mu     sync.Mutex
	queues map[tiers.SessionID]*sessionQueue // by session; mu guards this and all following fields
	// turns holds the per-session queues of delayed requests in round-robin order. Only Run removes
	// queues from it.
	turns  []*sessionQueue
	last   uint64 // sequence number of the last delayed call
	count  Waiting
	closed bool

	answered     int64     // total cost of the completed transactions at the last check
	lastProgress time.Time // when a transaction last completed or the backlog became non-empty
	due          int64     // completed cost at which a delayed write goes next; see minShare
	rate         float64   // committed cost per second; 0 if unknown
	since        time.Time // start of the rate sample; zero if none is in progress
	from         int64     // completed cost at the start of the sample
}

// Waiting holds backpressure statistics. Writes is the number of transactions that are currently
// delayed, and Refused is the number rejected since startup because they waited too long or their
// callers canceled them.
type Waiting struct {
	Writes  int
	Refused int64
}

// NewBacklog returns an empty backlog that passes transactions on to o. It stops delaying them if
// none completes within the given timeout. The callback returns the round-trip time to a quorum.
func NewBacklog(o *Outbox, patience time.Duration, distance func() time.Duration) *Backlog {
	b := &Backlog{
		outbox: o, stallTimeout: patience, quorumRTT: distance, wake: notify.NewSignal(),
		queues: make(map[tiers.SessionID]*sessionQueue),
	}
	b.window.Store(initialWindow)
	return b
}

// Narrow simulates heavy overload for tests: non-urgent transactions wait while any other
// transaction is in flight. It must be called before any transaction is submitted.
func (b *Backlog) Narrow() {
	b.narrow = true
	b.window.Store(1)
}

// Pass reports whether a transaction of the given size may be submitted without delay, because no
// others are waiting and the data in flight is below its limit. If so, it counts the transaction as
// in flight.
func (b *Backlog) Pass(size int) bool {
	if b.busy.Load() {
		return false
	}
	if b.Count(size) < b.window.Load() {
		return true
	}
	b.outbox.addedCost.Add(-costOf(size))
	return false
}

// Count adds a transaction of the given size to the total of data in flight, and returns the
// previous total. Call it before adding the transaction to the outbox.
func (b *Backlog) Count(size int) int64 {
	cost := costOf(size)
	return b.outbox.addedCost.Add(cost) - cost - b.outbox.removedCost.Load()
}

// Busy reports whether any request is waiting in the backlog.
func (b *Backlog) Busy() bool { return b.busy.Load() }

// Submit delays a transaction while the log is overloaded. The backlog later calls one of two
// callbacks: run when it is the transaction's turn, or refuse if it is canceled first. A
// transaction without a session is also refused if it has waited too long. Submit returns nil if
// the transaction need not wait, in which case the caller must submit it directly.
func (b *Backlog) Submit(
	txn *tiers.Txn, size int, urgent bool,
	run func() *tiers.Pending, refuse func(cause error) *tiers.Pending,
) *tiers.Pending {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.queues[txn.Session]
	if b.closed || urgent && l == nil {
		return nil
	}
	h := &heldCall{backlog: b, run: run, refuse: refuse}
	if !urgent {
		h.cost = costOf(size)
		b.count.Writes++
	}
	if txn.Session == 0 {
		limit := tiers.MaxThrottleDelay
		if txn.Waits {
			limit = maxRetryableWait
		}
		h.timeout = time.AfterFunc(limit, func() { h.Withdraw(nil) })
	}
	if l == nil {
		l = &sessionQueue{session: txn.Session}
		if l.session != 0 {
			b.queues[l.session] = l
		}
		if len(b.turns) == 0 {
			b.lastProgress = time.Now()
			b.busy.Store(true)
			b.wake.Set()
		}
		b.turns = append(b.turns, l)
	}
	return b.hold(l, h)
}

// Follow keeps the read q from overtaking delayed writes. It starts the read with the callback,
// once the earlier requests of its session and the given preceding request are no longer delayed.
func (b *Backlog) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
	follow func(context.Context, tiers.Query, *tiers.Pending) *tiers.Pending,
) *tiers.Pending {
	b.mu.Lock()
	l := b.queues[q.Session]
	for p := after; p != nil; {
		d, ok := p.Place().Order.(Deferred)
		if !ok {
			break
		}
		if h, ok := d.(*heldCall); ok && h.queue != nil {
			l = h.queue
		}
		p = d.Entered()
	}
	if l == nil {
		b.mu.Unlock()
		return follow(ctx, q, after)
	}
	p := b.hold(l, &heldCall{
		backlog: b, run: func() *tiers.Pending { return follow(ctx, q, after) },
	})
	b.mu.Unlock()
	p.EndWith(ctx)
	return p
}

// hold appends a call to a session's queue. The caller must hold b.mu.
func (b *Backlog) hold(l *sessionQueue, h *heldCall) *tiers.Pending {
	b.last++
	h.queue, h.number, h.answer = l, b.last, new(tiers.Pending)
	h.answer.SetPlace(tiers.Place{Order: h})
	l.calls = append(l.calls, h)
	return h.answer
}

// Holds reports whether the session has a transaction waiting in the backlog.
func (b *Backlog) Holds(session tiers.SessionID) bool {
	if !b.busy.Load() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queues[session] != nil
}

// Given returns the sequence number of the most recently delayed request. Pass it to Passed to
// learn when all requests delayed so far have moved on.
func (b *Backlog) Given() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last
}

// Passed reports whether all delayed requests with sequence numbers up to n have left the backlog.
func (b *Backlog) Passed(n uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.turns {
		if l.calls[0].number <= n {
			return false
		}
	}
	return true
}

// Waiting returns the current backpressure statistics.
func (b *Backlog) Waiting() Waiting {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.count
}

// Close stops delaying requests and passes the waiting ones to the outbox, which must already be
// closed and so rejects them. Close must be called before the context of Run is canceled.
func (b *Backlog) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}

// Run submits delayed requests in round-robin order by session, as the limit on data in flight
// allows, until ctx is canceled.
func (b *Backlog) Run(ctx context.Context) {
	for ctx.Err() == nil {
		now := time.Now()
		b.updateWindow(now, b.quorumRTT())
		b.release(now)
		var again <-chan time.Time
		if b.busy.Load() {
			again = time.After(targetDelay)
		}
		select {
		case <-ctx.Done():
		case <-b.wake:
		case <-again:
		}
	}
	b.release(time.Now())
}

// Answered tells the backlog that transactions have completed, so that there may be room to submit
// delayed ones.
func (b *Backlog) Answered() {
	if b.saturated.Load() || b.outbox.inFlightCost() >= minWindow {
		b.wake.Set()
	}
}

// updateWindow measures the commit rate while the log is saturated, and derives from it how much
// transaction data may be in flight.
func (b *Backlog) updateWindow(now time.Time, distance time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	enough := len(b.turns) > 0 || b.outbox.inFlightCost() >= minWindow
	b.saturated.Store(enough)
	done := b.outbox.removedCost.Load()
	more := done != b.answered
	b.answered = done
	if more {
		b.lastProgress = now
	}
	switch took := now.Sub(b.since); {
	case !enough: // the log may be idle, so the rate would be too low
		b.since = time.Time{}
	case !more || b.narrow: // results come in bursts, so sample from burst to burst
	case b.since.IsZero():
		b.since, b.from = now, done
	case took >= targetDelay:
		rate := float64(done-b.from) / took.Seconds()
		if b.rate > 0 {
			rate = (b.rate + rate) / 2
		}
		b.rate, b.since, b.from = rate, now, done
		b.window.Store(minWindow + int64(rate*(targetDelay+2*distance).Seconds()))
	}
}

// canRelease reports whether the next delayed transaction may enter the outbox. The caller must
// hold b.mu.
func (b *Backlog) canRelease(now time.Time) bool {
	return b.closed || b.outbox.inFlightCost() < b.window.Load() ||
		b.outbox.removedCost.Load() >= b.due ||
		now.Sub(b.lastProgress) > b.stallTimeout
}

// release submits delayed transactions in round-robin order until the limit on data in flight is
// reached. Each one is followed by the reads and urgent transactions that were queued directly
// behind it.
func (b *Backlog) release(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.turns) > 0 {
		l := b.turns[0]
		cost := l.calls[0].cost
		if cost > 0 && !b.canRelease(now) {
			return
		}
		l.credit += quantum
		if l.credit < cost {
			b.turns = append(b.turns[1:], l)
			continue
		}
		l.credit = 0
		b.due = max(b.due, b.outbox.removedCost.Load()+minShare*cost)
		b.runFirst(l)
		for len(l.calls) > 0 && l.calls[0].cost == 0 {
			b.runFirst(l)
		}
		b.turns[0], b.turns = nil, b.turns[1:]
		if len(l.calls) > 0 {
			b.turns = append(b.turns, l)
		} else {
			delete(b.queues, l.session)
		}
	}
	b.busy.Store(false)
}

// runFirst runs and removes the first call in l. The caller must hold b.mu, which is released
// during the call. The call stays in the queue until it returns, so that new requests of the
// session cannot overtake it.
func (b *Backlog) runFirst(l *sessionQueue) {
	h := l.calls[0]
	if run := h.run; run != nil {
		b.end(h)
		b.mu.Unlock()
		h.forward(run())
		b.mu.Lock()
	}
	h.queue = nil
	l.calls[0], l.calls = nil, l.calls[1:]
}

// end marks a call as no longer waiting and stops its timeout. The caller must hold b.mu.
func (b *Backlog) end(h *heldCall) {
	if h.cost > 0 {
		b.count.Writes--
	}
	if h.timeout != nil {
		h.timeout.Stop()
	}
	h.run, h.refuse, h.cost = nil, nil, 0
}

// sessionQueue holds the delayed calls of one session in order. A transaction without a session
// gets its own queue, together with the reads that follow it. A queue in Backlog.turns is never
// empty.
type sessionQueue struct {
	session tiers.SessionID
	calls   []*heldCall // guarded by Backlog.mu
	credit  int64       // cost earned so far toward the first call; guarded by Backlog.mu
}

// heldCall is a transaction or read that is, or was, delayed in the backlog.
type heldCall struct {
	backlog *Backlog
	number  uint64
	answer  *tiers.Pending                // returned to the caller
	in      atomic.Pointer[tiers.Pending] // result of run or refuse; nil until then
	timeout *time.Timer                   // rejects the call; nil if it may wait indefinitely

	// The following fields are guarded by Backlog.mu.
	queue  *sessionQueue                    // nil once later calls need not wait for this one
	cost   int64                            // 0 if it is submitted together with the previous call
	run    func() *tiers.Pending            // nil once the call is no longer waiting
	refuse func(cause error) *tiers.Pending // like run, but always nil for a read
}

var (
	_ delayed.Txn[tiers.WriteID] = (*heldCall)(nil)
	_ Deferred                   = (*heldCall)(nil)
)

// forward arranges for the caller of a delayed request to receive its result, now that the request
// has been submitted.
func (h *heldCall) forward(in *tiers.Pending) {
	h.in.Store(in)
	in.Then(func(r tiers.Receipt, err error) { h.answer.Complete(r, err) })
}

// WriteID returns the ID of the transaction, or zero while it is still in the backlog. It is called
// by [tiers.Pending].
func (h *heldCall) WriteID() (id tiers.WriteID) {
	if in := h.in.Load(); in != nil {
		id = in.Write()
	}
	return id
}

// Withdraw rejects a transaction that is still delayed, because it timed out or its caller canceled
// it. It returns false for reads and for transactions that have already been submitted. It is
// called by [tiers.Pending].
func (h *heldCall) Withdraw(cause error) bool {
	b := h.backlog
	b.mu.Lock()
	refuse := h.refuse
	if refuse == nil {
		b.mu.Unlock()
		return false
	}
	b.end(h)
	h.queue = nil
	b.count.Refused++
	b.mu.Unlock()
	// Add jitter so that rejected clients do not all retry at the same time.
	why := error(&tiers.LimitedError{After: maxRetryableWait/2 + rand.N(maxRetryableWait)})
	if cause != nil {
		why = fmt.Errorf("%w: %w", why, cause)
	}
	h.forward(refuse(why))
	return true
}

// Entered returns the handle for the request's result once the request has left the backlog, or nil
// while it is still delayed.
func (h *heldCall) Entered() *tiers.Pending { return h.in.Load() }
