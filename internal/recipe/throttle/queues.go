package throttle

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxQueued and maxQueuedBytes limit the throttled transactions of one client. They are well
	// below an agent's limit on requests in flight, so that its heartbeats still get through.
	maxQueued      = 1000
	maxQueuedBytes = 16 << 20
)

// writeQueues holds the throttled transactions of a client that pipelines its writes. Once one
// transaction of a session is throttled, later ones queue behind it to preserve their order. Its
// methods may be called concurrently.
type writeQueues struct {
	program *limitedTier
	any     atomic.Bool // whether any queue exists

	mu    sync.Mutex
	of    map[tiers.SessionID]*writeQueue // the non-empty queues; guarded by mu
	txns  int                             // total queued transactions; guarded by mu
	bytes int                             // total queued bytes; guarded by mu
}

// writeQueue holds the throttled transactions of one session. Its fields are guarded by
// writeQueues.mu.
type writeQueue struct {
	steps     []*queuedTxn
	blockedBy *tiers.LimitedError // the limit that blocks the first transaction
	late      time.Time           // when the first transaction is sent regardless of limits
	timer     *time.Timer         // calls advance
}

type queuedTxn struct {
	txn    tiers.Txn
	asked  gate.Request
	send   func(*gate.Ticket) *tiers.Pending
	answer *tiers.Pending
}

// submit sends a transaction if the rate limits allow it. Otherwise the transaction's Waits and
// Waited flags determine whether it is queued, rejected or sent anyway.
func (l *writeQueues) submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	l.mu.Lock()
	defer l.unlock()
	if txn.Waited {
		l.flush(txn.Session) // flush earlier transactions first to preserve their order
		return l.program.Tier.Submit(ctx, txn)
	}
	s := &queuedTxn{txn: txn, asked: requestOf(&txn), answer: new(tiers.Pending)}
	s.send = func(t *gate.Ticket) *tiers.Pending { return l.program.send(ctx, txn, t) }
	x := l.of[txn.Session]
	if x == nil {
		ticket, no := l.program.admit(txn.Caller, txn.Session, &s.asked)
		if no == nil {
			return s.send(ticket)
		}
		if txn.Waits {
			return refused(&txn, no)
		}
		x = &writeQueue{blockedBy: no, late: time.Now().Add(tiers.MaxThrottleDelay)}
	}
	if l.txns >= maxQueued || l.txns > 0 && l.bytes+s.asked.Bytes > maxQueuedBytes {
		return refused(&txn, x.blockedBy)
	}
	l.of[txn.Session] = x
	if x.timer == nil {
		x.timer = time.AfterFunc(min(x.blockedBy.After, tiers.MaxThrottleDelay),
			func() { l.advance(txn.Session, x) })
	}
	x.steps = append(x.steps, s)
	l.txns, l.bytes = l.txns+1, l.bytes+s.asked.Bytes
	s.answer.EndWith(ctx)
	return s.answer
}

// advance sends the queued transactions of a session that the limits now allow.
func (l *writeQueues) advance(id tiers.SessionID, x *writeQueue) {
	l.mu.Lock()
	defer l.unlock()
	for l.of[id] == x {
		s, now := x.steps[0], time.Now()
		ticket, no := l.program.admit(s.txn.Caller, id, &s.asked)
		if no != nil && now.Before(x.late) {
			x.blockedBy = no
			x.timer.Reset(min(no.After, x.late.Sub(now)))
			return
		}
		l.pop(id, x)
		x.late = now.Add(tiers.MaxThrottleDelay)
		s.send(ticket).Then(func(r tiers.Receipt, err error) { s.answer.Complete(r, err) })
	}
}

// unlock updates any and releases mu. Until then, the last transaction of a queue may still be in
// validation, and later requests must not bypass it.
func (l *writeQueues) unlock() {
	l.any.Store(len(l.of) > 0)
	l.mu.Unlock()
}

// pop removes and returns the first transaction of a queue. The caller must hold mu.
func (l *writeQueues) pop(id tiers.SessionID, x *writeQueue) *queuedTxn {
	s := x.steps[0]
	l.txns, l.bytes = l.txns-1, l.bytes-s.asked.Bytes
	if x.steps = x.steps[1:]; len(x.steps) == 0 {
		x.timer.Stop()
		delete(l.of, id)
	}
	return s
}

// flush sends all queued transactions of a session, ignoring the limits. The caller must hold mu.
func (l *writeQueues) flush(id tiers.SessionID) {
	for x := l.of[id]; x != nil && l.of[id] == x; {
		s := l.pop(id, x)
		s.send(nil).Then(func(r tiers.Receipt, err error) { s.answer.Complete(r, err) })
	}
}

// Throttles reports whether a limit exists or a transaction is still queued.
func (p *limitedTier) Throttles() bool { return p.gate.Any() || p.queues.any.Load() }

// LetGo implements agentserver.Throttler. It sends the session's throttled transactions immediately,
// ignoring the limits.
func (p *limitedTier) LetGo(id tiers.SessionID) {
	p.queues.mu.Lock()
	defer p.queues.unlock()
	p.queues.flush(id)
}

// Drop implements agentserver.Throttler. It fails the session's throttled transactions, or those of all
// sessions if id is 0.
func (p *limitedTier) Drop(id tiers.SessionID) {
	l := &p.queues
	l.mu.Lock()
	defer l.unlock()
	for at, x := range l.of {
		for (id == 0 || id == at) && len(x.steps) > 0 {
			s := l.pop(at, x)
			s.answer.Complete(failed(&s.txn, tiers.ErrSessionMoved))
		}
	}
}
