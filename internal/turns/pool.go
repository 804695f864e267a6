package turns

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/yield"
)

// overloadedAfter is how long work must wait for a Pool, without interruption, before the Pool
// reports an overload.
const overloadedAfter = time.Second

// maxNewestFirst limits the length of a newestFirst queue.
const maxNewestFirst = 4096

// maxHold is how long a serial queue waits for its owner after a turn; see Queue.SetSerial.
const maxHold = 20 * time.Millisecond

var errEvicted = errors.New("too much newer work is waiting")

// Pool has a fixed number of slots for one kind of work. It gives a free slot to its queues
// round-robin, so the length of one queue does not delay another. It is safe for concurrent use.
//
// A queue is in the first of these states whose condition holds:
//
//	State   Condition                     New work                 Ends with
//	Paused  SetPaused(true) was called    Waits                    SetPaused(false)
//	Held    It is serial, and has begun   Waits                    Any call of SetPaused, or maxHold
//	        a turn                                                 after the end of that turn
//	Ready   It has waiters                Waits for a slot         A turn for its last waiter, or
//	                                                               that waiter's withdrawal
//	Idle    Otherwise                     Takes a slot if one is   Work that has to wait
//	                                      free, and else waits
//
// Pool.ready lists exactly the ready queues, and is empty while a slot is free. Every change to a
// queue that can affect that list ends with update, which restores both invariants.
//
// For example, a pool has one slot, and queue A has three waiters when B gets its first. The next
// turns go to A, B, A and A.
type Pool struct {
	rests bool // see longTurn; immutable

	mu        sync.Mutex // guards the remaining fields, and those of the queues
	free      int
	ready     list.List // of *Queue, in the order of their next turns
	busySince time.Time // since when a queue has been ready; zero if none is
	excessAt  time.Time // the last call of CountExcess
	stats     Stats     // without Overloaded
}

// Stats describes the work of a Pool.
type Stats struct {
	Waiting    int
	Delayed    int64 // the total of the work that had to wait
	Refused    int64 // the total of the excess work, and of the handshakes that got no turn
	Overloaded bool  // throughout the last second work has waited for a slot, or some was excess
}

// Stats returns the current statistics.
func (p *Pool) Stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.stats
	s.Overloaded = !p.busySince.IsZero() && time.Since(p.busySince) >= overloadedAfter ||
		time.Since(p.excessAt) < overloadedAfter
	return s
}

// CountExcess records that a client's work was refused because too much of it is waiting. That
// counts as an overload, although the client's paused queue may leave slots free.
func (p *Pool) CountExcess() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stats.Refused++
	p.excessAt = time.Now()
}

// CountDelay records that work has to wait for a resource other than a slot.
func (p *Pool) CountDelay() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stats.Delayed++
}

func (p *Pool) countRefusal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stats.Refused++
}

// discipline specifies the order in which a Queue is served.
type discipline uint8

const (
	oldestFirst discipline = iota
	// newestFirst is for callers that give up after a timeout. If more work arrives than the pool
	// can do, the oldest callers would give up before they could use their results. A full queue
	// evicts its oldest waiter.
	newestFirst
	// begun is like oldestFirst, but precedes the other queues. It continues work that has already
	// had a turn, which would otherwise be wasted.
	begun
)

// Queue holds the waiting work of one client, or of one class of clients. It needs no cleanup.
type Queue struct {
	pool       *Pool
	discipline discipline
	waiters    list.List     // of *waiter, the next one first
	place      *list.Element // in pool.ready; nil unless the queue is ready
	paused     bool
	serial     bool        // see SetSerial
	held       bool        // a serial queue has begun a turn, and awaits its owner
	holdTimer  *time.Timer // ends the hold; nil until that turn has ended
}

type waiter struct {
	result chan error    // receives nil for a turn, or errEvicted
	place  *list.Element // in Queue.waiters; nil once the result has been sent
}

// NewQueue returns a first-in, first-out queue. Its owner must limit the number of waiters.
func (p *Pool) NewQueue() *Queue { return &Queue{pool: p, discipline: oldestFirst} }

// NewPriorityQueue returns a queue that precedes the others, for work that has already had a turn.
func (p *Pool) NewPriorityQueue() *Queue { return &Queue{pool: p, discipline: begun} }

// SetPaused specifies whether the queue's work must wait even if a slot is free.
func (q *Queue) SetPaused(paused bool) {
	q.pool.mu.Lock()
	defer q.pool.mu.Unlock()
	q.paused = paused
	q.endHold()
}

// SetSerial specifies whether the queue is held whenever it begins a turn, until the next call of
// SetPaused. Its owner can then inspect each result before more work starts. The hold also ends
// maxHold after its turn, because one read can need several turns.
func (q *Queue) SetSerial(serial bool) {
	q.pool.mu.Lock()
	defer q.pool.mu.Unlock()
	q.serial = serial
}

// limitHold schedules the end of the queue's hold, if it has one.
func (q *Queue) limitHold() {
	q.pool.mu.Lock()
	defer q.pool.mu.Unlock()
	if !q.held || q.holdTimer != nil {
		return
	}
	q.holdTimer = time.AfterFunc(maxHold, func() {
		q.pool.mu.Lock()
		defer q.pool.mu.Unlock()
		q.endHold()
	})
}

// endHold ends any hold, and updates the pool. Callers hold pool.mu.
func (q *Queue) endHold() {
	if q.holdTimer != nil {
		q.holdTimer.Stop()
	}
	q.held, q.holdTimer = false, nil
	q.pool.update(q)
}

// tryTake takes a slot if that needs no waiting.
//
// It may then yield to other goroutines, so that the rest of a burst finds the slot taken and
// blocks. On a single processor, each would otherwise finish its turn before the next one asks for
// it, and the whole burst would stay in the scheduler's queue.
func (q *Queue) tryTake() bool {
	p := q.pool
	p.mu.Lock()
	free := p.free > 0 && !q.paused && !q.held
	if free {
		p.free--
		q.held = q.serial
	}
	p.mu.Unlock()
	if free && q.discipline != begun {
		yield.InBurst()
	}
	return free
}

// take waits for a slot, which the caller must release unless there is an error. It fails if ctx is
// done, or with errEvicted.
func (q *Queue) take(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctxerr.Of(ctx)
	}
	if q.tryTake() {
		return nil
	}
	w := q.enqueue()
	select {
	case err := <-w.result:
		if q.discipline == newestFirst {
			// A new client causes more work after its turn. Let that of the previous ones run first.
			yield.InBurst()
		}
		return err
	case <-ctx.Done():
	}
	if !q.withdraw(w) && <-w.result == nil {
		q.limitHold()
		q.pool.release()
	}
	return ctxerr.Of(ctx)
}

func (q *Queue) enqueue() *waiter {
	p, w := q.pool, &waiter{result: make(chan error, 1)}
	p.mu.Lock()
	defer p.mu.Unlock()
	if q.discipline == newestFirst {
		w.place = q.waiters.PushFront(w)
		if q.waiters.Len() > maxNewestFirst {
			q.remove(q.waiters.Back()).result <- errEvicted
		}
	} else {
		w.place = q.waiters.PushBack(w)
	}
	p.stats.Waiting++
	if q.discipline != begun {
		p.stats.Delayed++
	}
	p.update(q)
	return w
}

// withdraw removes w from the queue. It returns false if w already has its result.
func (q *Queue) withdraw(w *waiter) bool {
	q.pool.mu.Lock()
	defer q.pool.mu.Unlock()
	if w.place == nil {
		return false
	}
	q.remove(w.place)
	q.pool.update(q)
	return true
}

// remove removes a waiter and returns it. Callers hold pool.mu.
func (q *Queue) remove(e *list.Element) *waiter {
	w := q.waiters.Remove(e).(*waiter)
	w.place = nil
	q.pool.stats.Waiting--
	return w
}

// release frees a slot.
func (p *Pool) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free++
	p.grant()
}

// update restores the pool's invariant after a change to q. Callers hold mu.
func (p *Pool) update(q *Queue) {
	p.place(q)
	p.grant()
}

// place adds q to the ready queues or removes it, as its state requires. Callers hold mu.
func (p *Pool) place(q *Queue) {
	ready := q.waiters.Len() > 0 && !q.paused && !q.held
	switch {
	case ready == (q.place != nil):
	case !ready:
		p.ready.Remove(q.place)
		q.place = nil
	case q.discipline == begun:
		q.place = p.ready.PushFront(q)
	default:
		q.place = p.ready.PushBack(q)
	}
}

// grant gives the free slots to the ready queues. Callers hold mu.
func (p *Pool) grant() {
	for p.free > 0 && p.ready.Len() > 0 {
		q := p.ready.Remove(p.ready.Front()).(*Queue)
		q.place = nil
		p.free--
		q.held = q.serial
		q.remove(q.waiters.Front()).result <- nil
		p.place(q)
	}
	if p.ready.Len() == 0 {
		p.busySince = time.Time{}
	} else if p.busySince.IsZero() {
		p.busySince = time.Now()
	}
}
