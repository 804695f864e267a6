package strong

import (
	"context"
	"errors"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// readRounds batches linearizable reads into ReadIndex rounds, and runs rounds while reads are
// waiting. A read needs a round that starts after the read arrived, and then waits until this
// member has applied that round's index.
//
// A round costs a network round trip, so one round per read would limit the throughput. With
// batching, the cost is one round trip for all reads that arrived since the previous round began.
// roundRunner decides when a round begins, and readIndex performs it. docs/internals/write-path.md
// explains why it makes a read linearizable.
//
// Tier.Read calls wait in a readGroup, which wakes them all together so that each reads the tree on
// its own goroutine. A lone Read runs the round itself. Tier.Follow calls and requests from
// followers wait as roundWaiters, and are completed by callbacks.
//
// A read is in one of these states:
//
//   - Waiting: it is in nextGroup or waiting, and its round has not begun.
//   - In a round: beginRound has removed it. If the round fails, the read waits for another one,
//     until its deadline has passed.
//   - Awaiting apply: the round has returned an index that this member has not applied yet. The
//     next round does not wait for that. A follower's request skips this state, because it needs
//     only the index.
//   - Done: the read may run on the tree, or has failed.
//
// A group accepts no more reads once its round has begun, and its done channel is closed at most
// once. No callback runs under mu.
//
// For example, read A finds the member idle, and runs a round itself. B and C arrive during that
// round, whose index may predate a write that they must see. They form the next group, for which
// run starts a second round. It returns index 90 while the member has applied 88, so B and C wake
// once entry 90 is applied.
//
// The rounds that only keep the staleness low run beside these, in refresh. A read cannot use a
// round that has already begun, and would otherwise wait for it before it starts its own.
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
	nextGroup  *readGroup    // Read calls waiting for the next round, or nil; guarded by mu
	inFlight   int           // number of rounds in progress; guarded by mu
	lastShared bool          // the last group had more than one Read; guarded by mu
	// awaitingApply holds the groups whose round has succeeded but whose index this member has not
	// applied yet. It is guarded by mu.
	awaitingApply map[*readGroup]struct{}
	closed        bool // guarded by mu

	lastSucceeded atomic.Bool // the last round succeeded
	wake          notify.Signal
	refreshDue    notify.Signal // wakes refresh
}

// roundWaiter is a callback or an ordered read that is waiting for a ReadIndex round.
type roundWaiter struct {
	deadline time.Time
	callback func(index uint64, err error) // must not block
	placed   *order.Read
}

// readGroup is a set of Tier.Read calls that share a ReadIndex round.
type readGroup struct {
	size int // guarded by readRounds.mu

	// done is closed when this member has applied every write that was acknowledged before the
	// round began, or when the round has failed with err.
	done  chan struct{}
	begun time.Time // start time of the round
	err   error
}

func newReadRounds(
	e *engine, t *tree.Tree, p *placedReads, m *readOnlyMode, applied *watermark,
) *readRounds {
	r := &readRounds{
		engine: e, tree: t, placed: p, fresh: p.fresh, mode: m, applied: applied,
		wake: notify.NewSignal(), refreshDue: notify.NewSignal(),
		awaitingApply: make(map[*readGroup]struct{}),
	}
	r.index = newReadIndex(e, r.join)
	return r
}

// join registers f to receive the result of a ReadIndex round that starts after this call.
func (r *readRounds) join(deadline time.Time, f func(index uint64, err error)) {
	r.add(roundWaiter{deadline: deadline, callback: f})
}

func (r *readRounds) add(w roundWaiter) {
	r.mu.Lock()
	r.waiting = append(r.waiting, w)
	r.mu.Unlock()
	r.wake.Set()
}

// joinGroup adds a Read call to the group that shares the next ReadIndex round. If the boolean is
// true, no other read is waiting or in progress, and the caller must run the round itself and then
// call endRound.
func (r *readRounds) joinGroup() (c *readGroup, alone bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.closed:
		return nil, false, errClosed
	case r.nextGroup != nil:
		r.nextGroup.size++
		return r.nextGroup, false, nil
	}
	c = &readGroup{size: 1, done: make(chan struct{})}
	if r.inFlight == 0 && len(r.waiting) == 0 && !r.lastShared && r.lastSucceeded.Load() {
		r.inFlight++
		return c, true, nil
	}
	r.nextGroup = c
	r.wake.Set()
	return c, false, nil
}

func (r *readRounds) endRound() {
	r.mu.Lock()
	r.inFlight--
	r.mu.Unlock()
}

// maxReadGathering ends yieldForMoreReads. In a busy application, each yield takes so long that
// another read always arrives during it.
const maxReadGathering = time.Millisecond

// yieldForMoreReads yields the processor until no more reads arrive. This lets the clients that the
// previous round woke issue their next reads, so that they all share the next round.
func (r *readRounds) yieldForMoreReads() {
	start := time.Now()
	for before := -1; time.Since(start) < maxReadGathering; {
		r.mu.Lock()
		n := len(r.waiting)
		if r.nextGroup != nil {
			n += r.nextGroup.size
		}
		r.mu.Unlock()
		if n == before {
			return
		}
		before = n
		runtime.Gosched()
	}
}

// beginRound removes and returns all reads that are waiting for a ReadIndex round. The caller must
// run that round and then call endRound.
func (r *readRounds) beginRound() (ws []roundWaiter, c *readGroup) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ws, c = r.waiting, r.nextGroup
	r.waiting, r.nextGroup = make([]roundWaiter, 0, len(ws)), nil // likely to be as large again
	r.lastShared = c != nil && c.size > 1
	r.inFlight++
	return ws, c
}

// requeue requeues the reads of a failed ReadIndex round whose deadline has not passed, ahead of
// newer ones. It returns the expired ones.
func (r *readRounds) requeue(ws []roundWaiter, now time.Time) (late []roundWaiter) {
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

// markAwaitingApply records that the reads in c have obtained a commit index from their ReadIndex
// round, and now wait for this member to apply it.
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

// finishGroup wakes a group of linearizable reads that is waiting for this member to catch up, with
// err as the result. Later calls for the same group do nothing.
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

// failOverdue fails the linearizable reads whose ReadIndex round began before t and that are still
// waiting for this member to catch up.
func (r *readRounds) failOverdue(t time.Time, cause error) {
	r.mu.Lock()
	var late []*readGroup
	for c := range r.awaitingApply {
		if c.begun.Before(t) {
			late = append(late, c)
		}
	}
	r.mu.Unlock()
	for _, c := range late {
		r.finishGroup(c, cause)
	}
}

// close fails all read groups and rejects new ones. It returns the remaining waiters, which the
// caller must fail.
func (r *readRounds) close() []roundWaiter {
	r.mu.Lock()
	r.closed = true
	ws, c := r.waiting, r.nextGroup
	r.waiting, r.nextGroup = nil, nil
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

// run executes ReadIndex rounds while reads are waiting, until ctx is canceled.
func (r *readRounds) run(ctx context.Context) {
	newRoundRunner(r).run(ctx)
	for _, w := range r.close() {
		r.fail(w, errClosed)
	}
}

// handleSuccess handles a successful ReadIndex round. It passes the commit index to the waiting
// callbacks, and schedules the reads to complete once this member has applied that index. c may be
// nil.
func (r *readRounds) handleSuccess(c *readGroup, ws []roundWaiter, index uint64, begun time.Time) {
	r.mode.confirmed(index)
	if !r.lastSucceeded.Swap(true) {
		r.mode.resetLeaderless()
	}
	placed := make([]*order.Read, 0, len(ws))
	for _, w := range ws {
		if w.placed != nil {
			placed = append(placed, w.placed)
		} else {
			w.callback(index, nil)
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

// handleFailure handles a failed ReadIndex round. It wakes the Read calls in c, each of which
// retries if its deadline allows.
func (r *readRounds) handleFailure(c *readGroup, begun time.Time, err error) {
	r.lastSucceeded.Store(false)
	if c != nil {
		c.begun, c.err = begun, err
		close(c.done)
	}
}

func (r *readRounds) fail(w roundWaiter, err error) {
	switch f := w.placed; {
	case f == nil:
		w.callback(0, err)
	case r.placed.outbox.TakeUnlessShown(f):
		f.Pending.Complete(
			tiers.Receipt{Zxid: r.tree.Zxid()},
			&tiers.OpError{Op: "read", Path: f.Query.Path, Err: err},
		)
	}
}

// catchUp waits until this member has applied every write that was acknowledged before the call. It
// returns ErrUnavailable if no quorum responds in time, ErrClosed after Close, and
// ErrUnknownOutcome if ctx is canceled.
func (r *readRounds) catchUp(ctx context.Context) error {
	if !r.lastSucceeded.Load() || r.removed.Load() {
		if err := r.mode.checkAvailable(time.Now()); err != nil {
			return err
		}
	}
	for deadline := (time.Time{}); ; {
		c, alone, err := r.joinGroup()
		if err != nil {
			return err
		}
		if alone {
			r.runInline(ctx, c)
		}
		select {
		case <-c.done:
		case <-ctx.Done():
			return &tiers.UnknownOutcomeError{Cause: ctxerr.Of(ctx)}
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
			return r.unavailableAfter(c.err)
		}
	}
}

// runInline runs the round for a lone Read on the caller's goroutine, which avoids two goroutine
// handoffs.
func (r *readRounds) runInline(ctx context.Context, c *readGroup) {
	begun := time.Now()
	index, err := r.index.runFastest(ctx, r.lead.changed())
	r.endRound()
	switch {
	case err == nil:
		r.estimates.observeRound(begun)
		r.handleSuccess(c, nil, index, begun)
	case ctx.Err() == nil:
		r.handleFailure(c, begun, err)
	}
}

// stayFresh starts a ReadIndex round whenever the member's staleness exceeds Config.FreshInterval.
// It also accounts for system suspend. That check happens here rather than on every read, because
// reading the clock costs as much as a read.
func (r *readRounds) stayFresh(ctx context.Context) {
	slept := r.cfg.sleepClock.Slept()
	for now := range align.Ticks(ctx, r.cfg.FreshInterval) {
		if total := r.cfg.sleepClock.Slept(); total > slept {
			r.fresh.addSleep(total - slept)
			r.quorums.addSleep(total - slept)
			slept = total
		}
		if age, known := r.fresh.age(); known && age < r.cfg.FreshInterval {
			continue
		}
		if r.lastSucceeded.Load() {
			r.refreshDue.Set()
		} else {
			r.refreshWithRetries(now)
		}
	}
}

// refresh runs a ReadIndex round whenever stayFresh requests one, until ctx is canceled. No read
// waits for it, so it uses the kind of round with the fewest messages.
func (r *readRounds) refresh(ctx context.Context) {
	for r.refreshDue.Wait(ctx) == nil {
		begun := time.Now()
		index, err := r.index.runRound(ctx, r.lead.changed())
		if err != nil {
			r.handleFailure(nil, begun, err)
			r.refreshWithRetries(time.Now())
			continue
		}
		r.estimates.observeRound(begun)
		r.handleSuccess(nil, nil, index, begun)
	}
}

// refreshWithRetries requests a round from run, which retries it for one Config.FreshInterval.
func (r *readRounds) refreshWithRetries(now time.Time) {
	r.join(now.Add(r.cfg.FreshInterval), func(uint64, error) {})
}
