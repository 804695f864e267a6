package strong

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// readRounds has the reads that wait for a read round that has yet to begin, and for what its
// outcome says to be applied here. It runs one round after the other while there are any.
//
// A Read waits in a crowd: one wake-up for all, and each reads the tree itself. A single one runs
// the round itself. A Follow waits in waiting, and so does a follower's question: the goroutine of
// the rounds answers there.
type readRounds struct {
	*engine
	index   *readIndex
	tree    *tree.Tree
	placed  *placedReads
	fresh   *freshness
	mode    *readOnlyMode
	applied *watermark

	mu         sync.Mutex
	waiting    []roundWaiter // guarded by mu
	next       *readGroup    // the Reads that wait for the next round; nil: none. Guarded by mu
	inFlight   int           // rounds under way. Guarded by mu
	lastShared bool          // the last crowd was more than one Read. Guarded by mu
	// behind are the crowds whose round is done, and its index not applied here. Guarded by mu.
	awaitingApply map[*readGroup]struct{}
	closed        bool // guarded by mu

	rtt    quorumRTT
	steady atomic.Bool // the last round was confirmed
	wake   notify.Signal
}

// roundWaiter waits for a read round, with f or a placed read.
type roundWaiter struct {
	deadline time.Time
	f        func(index uint64, err error) // must not block
	placed   *order.Read
}

// crowd is a number of Reads that share a read round.
type readGroup struct {
	size int // guarded by readRounds.mu

	// done is closed when this member has applied all that was acknowledged before the round began;
	// or err says why not.
	done  chan struct{}
	begun time.Time // of the round
	err   error
}

func newReadRounds(
	e *engine, t *tree.Tree, p *placedReads, m *readOnlyMode, applied *watermark,
) *readRounds {
	r := &readRounds{
		engine: e, tree: t, placed: p, fresh: p.fresh, mode: m, applied: applied,
		wake: notify.NewSignal(), awaitingApply: make(map[*readGroup]struct{}),
	}
	r.index = newReadIndex(e, r.join)
	return r
}

// join has w answered by a round that begins after this call.
func (r *readRounds) join(deadline time.Time, f func(index uint64, err error)) {
	r.add(roundWaiter{deadline: deadline, f: f})
}

func (r *readRounds) add(w roundWaiter) {
	r.mu.Lock()
	r.waiting = append(r.waiting, w)
	r.mu.Unlock()
	r.signal()
}

// enter is join for a Read. alone: nobody else waits, and the caller shall run the round, and then
// leave.
func (r *readRounds) enter() (c *readGroup, alone bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.closed:
		return nil, false, errClosed
	case r.next != nil:
		r.next.size++
		return r.next, false, nil
	}
	c = &readGroup{size: 1, done: make(chan struct{})}
	if r.inFlight == 0 && len(r.waiting) == 0 && !r.lastShared && r.steady.Load() {
		r.inFlight++
		return c, true, nil
	}
	r.next = c
	r.signal()
	return c, false, nil
}

func (r *readRounds) leave() {
	r.mu.Lock()
	r.inFlight--
	r.mu.Unlock()
}

func (r *readRounds) signal() {
	r.wake.Set()
}

// gather lets the callers come that the last round has woken, so that the next one is for all of
// them.
func (r *readRounds) gather() {
	for before := -1; ; {
		r.mu.Lock()
		n := len(r.waiting)
		if r.next != nil {
			n += r.next.size
		}
		r.mu.Unlock()
		if n == before {
			return
		}
		before = n
		runtime.Gosched()
	}
}

// take begins a round for all that wait; the caller leaves at its end.
func (r *readRounds) take() (ws []roundWaiter, c *readGroup) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ws, c = r.waiting, r.next
	r.waiting, r.next = nil, nil
	r.lastShared = c != nil && c.size > 1
	r.inFlight++
	return ws, c
}

// putBack keeps those that still have time, in front, and returns the others.
func (r *readRounds) putBack(ws []roundWaiter, now time.Time) (late []roundWaiter) {
	var keep []roundWaiter
	for _, w := range ws {
		if w.deadline.After(now) {
			keep = append(keep, w)
		} else {
			late = append(late, w)
		}
	}
	r.mu.Lock()
	r.waiting = append(keep, r.waiting...)
	r.mu.Unlock()
	return late
}

// waits notes that the read round of c is done, and c waits for its index to be applied.
func (r *readRounds) markAwaitingApply(c *readGroup, begun time.Time) {
	r.mu.Lock()
	c.begun = begun
	r.awaitingApply[c] = struct{}{}
	closed := r.closed
	r.mu.Unlock()
	if closed {
		r.finishGroup(c, errClosed)
	}
}

// caughtUp ends that wait, once.
func (r *readRounds) finishGroup(c *readGroup, err error) {
	r.mu.Lock()
	_, waits := r.awaitingApply[c]
	delete(r.awaitingApply, c)
	r.mu.Unlock()
	if waits {
		c.err = err
		close(c.done)
	}
}

// giveUp ends the wait of those whose round began before t.
func (r *readRounds) failOverdue(t time.Time, why error) {
	r.mu.Lock()
	var late []*readGroup
	for c := range r.awaitingApply {
		if c.begun.Before(t) {
			late = append(late, c)
		}
	}
	r.mu.Unlock()
	for _, c := range late {
		r.finishGroup(c, why)
	}
}

// close refuses all that come from now on, and returns those that wait for a round.
func (r *readRounds) close() []roundWaiter {
	r.mu.Lock()
	r.closed = true
	ws, c := r.waiting, r.next
	r.waiting, r.next = nil, nil
	behind := slices.Collect(maps.Keys(r.awaitingApply))
	r.mu.Unlock()
	if c != nil {
		c.err = errClosed
		close(c.done)
	}
	for _, c := range behind {
		r.finishGroup(c, errClosed)
	}
	return ws
}

// run runs one read round after the other while somebody waits, until ctx ends.
func (r *readRounds) run(ctx context.Context) {
	defer func() {
		for _, w := range r.close() {
			r.fail(w, errClosed)
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}
		r.gather()
		ws, c := r.take()
		if len(ws) == 0 && c == nil {
			r.leave()
			continue
		}
		begun, moved := time.Now(), r.lead.changed()
		index, err := r.index.runRound(ctx, moved)
		r.leave()
		if err == nil {
			r.rtt.observe(begun, time.Now())
			r.confirmed(c, ws, index, begun)
			continue
		}
		r.unconfirmed(c, begun, err)
		for _, w := range r.putBack(ws, time.Now()) {
			r.fail(w, fmt.Errorf("%w (%w)", r.unavailable(), err))
		}
		select {
		case <-ctx.Done():
		case <-moved:
		case <-time.After(r.cfg.Heartbeat / 4):
		}
		r.signal()
	}
}

// confirmed passes on the outcome of a round: its reads are answered when the index is applied
// here. c may be nil.
func (r *readRounds) confirmed(c *readGroup, ws []roundWaiter, index uint64, begun time.Time) {
	r.mode.confirmed()
	if !r.steady.Swap(true) {
		r.mode.resetLeaderless()
	}
	var placed []*order.Read
	for _, w := range ws {
		if w.placed != nil {
			placed = append(placed, w.placed)
		} else {
			w.f(index, nil)
		}
	}
	if c != nil {
		r.markAwaitingApply(c, begun)
	}
	r.applied.onReach(index, func() {
		r.fresh.caughtUp(begun)
		if c != nil {
			r.finishGroup(c, nil)
		}
		r.placed.run(placed)
	})
}

// unconfirmed lets the Reads of c decide whether they have time for another round.
func (r *readRounds) unconfirmed(c *readGroup, begun time.Time, err error) {
	r.steady.Store(false)
	if c != nil {
		c.begun, c.err = begun, err
		close(c.done)
	}
}

func (r *readRounds) fail(w roundWaiter, err error) {
	switch f := w.placed; {
	case f == nil:
		w.f(0, err)
	case r.placed.outbox.TakeUnlessShown(f):
		f.Pending.Complete(
			tiers.Receipt{Zxid: r.tree.Zxid()},
			&tiers.OpError{Op: "read", Path: f.Query.Path, Err: err},
		)
	}
}

// catchUp returns when this member has applied all that was acknowledged before the call. Errors:
// ErrUnavailable, ErrClosed, ErrUnknownOutcome with ctx's cause.
func (r *readRounds) catchUp(ctx context.Context) error {
	if !r.steady.Load() || r.removed.Load() {
		if err := r.mode.checkAvailable(time.Now()); err != nil {
			return err
		}
	}
	for deadline := (time.Time{}); ; {
		c, alone, err := r.enter()
		if err != nil {
			return err
		}
		if alone {
			r.runInline(ctx, c)
		}
		select {
		case <-c.done:
		case <-ctx.Done():
			return &tiers.UnknownOutcomeError{Cause: context.Cause(ctx)}
		}
		switch {
		case c.err == nil,
			errors.Is(c.err, tiers.ErrClosed),
			errors.Is(c.err, tiers.ErrUnavailable):
			return c.err
		case deadline.IsZero():
			deadline = c.begun.Add(r.cfg.Patience)
		}
		if !time.Now().Before(deadline) {
			return fmt.Errorf("%w (%w)", r.unavailable(), c.err)
		}
	}
}

// roundOf runs the round of a single Read in its own goroutine, which spares it the way to another
// one and back.
func (r *readRounds) runInline(ctx context.Context, c *readGroup) {
	begun := time.Now()
	index, err := r.index.runRound(ctx, r.lead.changed())
	r.leave()
	switch {
	case err == nil:
		r.confirmed(c, nil, index, begun)
	case ctx.Err() == nil:
		r.unconfirmed(c, begun, err)
	}
}

// stayFresh keeps the age small while there is a leader, by read rounds of its own. It looks for
// sleep now and then, and not at each read, as a look at the clock costs as much as that.
func (r *readRounds) stayFresh(ctx context.Context) {
	tick := time.NewTicker(r.cfg.FreshInterval)
	defer tick.Stop()
	slept := r.cfg.sleepClock.Slept()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			if total := r.cfg.sleepClock.Slept(); total > slept {
				r.fresh.addSleep(total - slept)
				slept = total
			}
			if age, known := r.fresh.age(); known && age < r.cfg.FreshInterval {
				continue
			}
			r.join(now.Add(r.cfg.FreshInterval), func(uint64, error) {})
		}
	}
}
