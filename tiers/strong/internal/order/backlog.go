package order

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

const (
	// ahead is for how long the log may have work from this member before other writes wait here.
	// Urgent ones then wait for about as long, and the log is never idle.
	targetDelay = 100 * time.Millisecond
	// leastAhead is what may be under way in any case. As it is the same for all members, their
	// parts become equal.
	minWindow = 256 << 10
	// firstAhead may be under way until it is known how much is committed in a second.
	initialWindow = 2 << 20
	// txnCost is what a txn takes of the log besides its bytes, as if it had so many more.
	txnCost = 512
	// turnCost is what a session may let go in a turn. What costs more takes several turns, so that
	// little writes don't wait for large ones of all others.
	quantum = 16 << 10
	// leastShare of what is committed are writes that had to wait, however many urgent ones there
	// are: one in so many.
	minShare = 5

	// mostWait is how long a txn waits here that can wait elsewhere: see tiers.Txn.Waits.
	maxRetryableWait = time.Second
)

// costOf is what a txn of that size takes of the log.
func costOf(size int) int64 { return int64(size) + txnCost }

// Backlog keeps txns back while the log has enough to do, so that urgent ones need not wait behind
// them: neither here nor at the leader. What waits here has no number yet.
//
// The order of a session stays: behind a txn that waits, all that its client asks waits too.
// Sessions take turns, and so do txns without a session. Its methods may be called concurrently.
type Backlog struct {
	outbox *Outbox
	// patience is how long nothing may be answered: then all go on, and are told why by the outbox.
	// Constant, as is distance, the time to a majority and back.
	stallTimeout time.Duration
	quorumRTT    func() time.Duration
	narrow       bool // constant: see Narrow
	wake         notify.Signal

	busy      atomic.Bool  // something waits. Written under mu
	window    atomic.Int64 // the cost that may be under way. Written by Run
	saturated atomic.Bool  // there was enough to do when Run last looked. Likewise

	mu     sync.Mutex
	queues map[tiers.SessionID]*sessionQueue // of sessions; guarded by mu, as all below
	turns  []*sessionQueue                   // all lines; the next one first. Only Run takes any out
	last   uint64                            // the number of the last call that had to wait
	count  Waiting
	closed bool

	answered     int64     // the cost of all that had been answered when Run last looked
	lastProgress time.Time // when that has grown last, or something began to wait
	due          int64     // when so much is answered, the next txn may go in any case
	rate         float64   // the cost that is committed in a second; 0: not known
	since        time.Time // from when on it is measured; zero: it is not
	from         int64     // what had been answered then
}

// Waiting counts the txns that wait for their turn now, and those that were refused since the start
// as they have waited for too long.
type Waiting struct {
	Writes  int
	Refused int64
}

// NewBacklog returns an empty one, in front of o.
func NewBacklog(o *Outbox, patience time.Duration, distance func() time.Duration) *Backlog {
	b := &Backlog{
		outbox: o, stallTimeout: patience, quorumRTT: distance, wake: notify.NewSignal(),
		queues: make(map[tiers.SessionID]*sessionQueue),
	}
	b.window.Store(initialWindow)
	return b
}

// Narrow fixes the window at its minimum, as under heavy overload: non-urgent transactions wait
// while another one is in flight. It must be called before any transaction is submitted.
func (b *Backlog) Narrow() {
	b.narrow = true
	b.window.Store(1)
}

// Pass tells whether a txn of that size may go now, whatever it is. If so, it is counted.
func (b *Backlog) Pass(size int) bool {
	if b.busy.Load() {
		return false
	}
	if b.Count(size) < b.window.Load() {
		return true
	}
	b.outbox.given.Add(-costOf(size))
	return false
}

// Count notes that a txn of that size goes into the outbox next. It returns the cost of all that
// was under way.
func (b *Backlog) Count(size int) int64 {
	cost := costOf(size)
	return b.outbox.given.Add(cost) - cost - b.outbox.done.Load()
}

// Busy tells whether anything waits.
func (b *Backlog) Busy() bool { return b.busy.Load() }

// Submit keeps a txn back, and calls run in its turn, or refuse. It returns nil if it may go at
// once: the caller then does what run would.
func (b *Backlog) Submit(
	txn *tiers.Txn, size int, urgent bool,
	run func() *tiers.Pending, refuse func(why error) *tiers.Pending,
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
		most := tiers.MostHeld
		if txn.Waits {
			most = maxRetryableWait
		}
		h.timeout = time.AfterFunc(most, func() { h.Withdraw(nil) })
	}
	if l == nil {
		l = &sessionQueue{session: txn.Session}
		if l.session != 0 {
			b.queues[l.session] = l
		}
		if len(b.turns) == 0 {
			b.lastProgress = time.Now()
			b.busy.Store(true)
			b.signal()
		}
		b.turns = append(b.turns, l)
	}
	return b.hold(l, h)
}

// Follow makes a tiers.Tier's Follow when what q comes behind has left the backlog.
func (b *Backlog) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
	follow func(context.Context, tiers.Query, *tiers.Pending) *tiers.Pending,
) *tiers.Pending {
	b.mu.Lock()
	l := b.queues[q.Session]
	if after != nil {
		if h, ok := after.Place().Order.(*heldCall); ok && h.queue != nil {
			l = h.queue
		}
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

// hold adds a call to a line. Callers hold mu.
func (b *Backlog) hold(l *sessionQueue, h *heldCall) *tiers.Pending {
	b.last++
	h.queue, h.number, h.answer = l, b.last, new(tiers.Pending)
	h.answer.SetPlace(tiers.Place{Order: h})
	l.calls = append(l.calls, h)
	return h.answer
}

// Holds tells whether a txn of the session waits.
func (b *Backlog) Holds(session tiers.SessionID) bool {
	if !b.busy.Load() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queues[session] != nil
}

// Given returns the number of the last call that had to wait.
func (b *Backlog) Given() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last
}

// Passed reports whether no call up to n waits any more.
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

// Waiting tells what waits.
func (b *Backlog) Waiting() Waiting {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.count
}

// Close has all that waits go on: the outbox, which is closed, refuses it. Nothing waits any more.
// To be called before Run's ctx ends.
func (b *Backlog) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}

// Run lets go what waits, in turn, until ctx ends.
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

// Answered notes that txns were answered.
func (b *Backlog) Answered() {
	if b.saturated.Load() || b.outbox.inFlightCost() >= minWindow {
		b.signal()
	}
}

func (b *Backlog) signal() {
	b.wake.Set()
}

// look finds out how much is committed in a second, while there is enough to do, and so how much
// may be under way.
func (b *Backlog) updateWindow(now time.Time, distance time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	enough := len(b.turns) > 0 || b.outbox.inFlightCost() >= minWindow
	b.saturated.Store(enough)
	done := b.outbox.done.Load()
	more := done != b.answered
	if b.answered = done; more {
		b.lastProgress = now
	}
	switch took := now.Sub(b.since); {
	case !enough: // the log may be idle
		b.since = time.Time{}
	case !more || b.narrow: // answers come many at a time: it is measured from some to others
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

// hasRoom tells whether the next txn that waits may go. Callers hold mu.
func (b *Backlog) canRelease(now time.Time) bool {
	return b.closed || b.outbox.inFlightCost() < b.window.Load() || b.outbox.done.Load() >= b.due ||
		now.Sub(b.lastProgress) > b.stallTimeout
}

// letGo lets go what may go now: the txns whose turn it is, each with what follows it and costs
// nothing.
func (b *Backlog) release(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.turns) > 0 {
		l := b.turns[0]
		cost := l.calls[0].cost
		if cost > 0 && !b.canRelease(now) {
			return
		}
		if l.credit += quantum; l.credit < cost {
			b.turns = append(b.turns[1:], l)
			continue
		}
		l.credit = 0
		b.due = max(b.due, b.outbox.done.Load()+minShare*cost)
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

// next makes the first call of a line. Callers hold mu, which is free meanwhile: what comes then
// still waits behind that call.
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

// end ends the wait of a call. Callers hold mu.
func (b *Backlog) end(h *heldCall) {
	if h.cost > 0 {
		b.count.Writes--
	}
	if h.timeout != nil {
		h.timeout.Stop()
	}
	h.run, h.refuse, h.cost = nil, nil, 0
}

// line has the calls of one session that wait, in their order; or a txn without a session, and what
// follows it. It is never empty while it is one of Backlog.turns.
type sessionQueue struct {
	session tiers.SessionID
	calls   []*heldCall // guarded by Backlog.mu
	credit  int64       // of the cost of the first one, by turns that it had; likewise
}

// held is a call that waits, or has waited.
type heldCall struct {
	backlog *Backlog
	number  uint64
	answer  *tiers.Pending                // what the caller has
	in      atomic.Pointer[tiers.Pending] // that of run or refuse; nil before
	timeout *time.Timer                   // refuses it; nil: it may wait for as long as it takes

	// Guarded by Backlog.mu.
	queue  *sessionQueue                  // nil: nothing needs to wait behind it
	cost   int64                          // 0: it goes with the call before it
	run    func() *tiers.Pending          // nil: it waits no more
	refuse func(why error) *tiers.Pending // nil also for a read
}

// goOn passes the answer on when it comes.
func (h *heldCall) forward(in *tiers.Pending) {
	h.in.Store(in)
	in.Then(func(r tiers.Receipt, err error) { h.answer.Complete(r, err) })
}

// WriteID returns the id of a txn; zero: it still waits. A [tiers.Pending] asks for it.
func (h *heldCall) WriteID() (id tiers.WriteID) {
	if in := h.in.Load(); in != nil {
		id = in.Write()
	}
	return id
}

// Withdraw refuses a txn that still waits, as it is late, or as its caller waits no more: then
// cause says why. It returns false for others. A [tiers.Pending] calls it.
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
	// Not all at once shall come again.
	why := error(&tiers.LimitedError{After: maxRetryableWait/2 + rand.N(maxRetryableWait)})
	if cause != nil {
		why = fmt.Errorf("%w: %w", why, cause)
	}
	h.forward(refuse(why))
	return true
}
