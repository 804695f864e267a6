package strong

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// baseRounds is the window of ReadIndex rounds on a local network, where they run back to back.
const baseRounds = 1

// roundRunner starts the ReadIndex rounds for the waiting reads, and delivers their results. Its
// methods run on one goroutine.
//
// On a long link, rounds overlap (see window.Flow) and can finish in any order. A session's
// pipelined reads must nevertheless run in the order of their arrival, so results are delivered
// by these rules:
//
//   - A successful round also serves the reads of all earlier rounds, because it began after they
//     arrived. Those reads go first.
//   - The delivered index never decreases, so no read waits for less than an earlier one.
//   - A failed round returns the reads of all rounds to the queue, in order.
//
// A round whose reads have been served or requeued in this way is ignored when it finishes.
type roundRunner struct {
	*readRounds
	gate     *window.Gate
	finished chan *round // has capacity for a full window
	open     []*round    // the rounds that still hold their reads, oldest first
	highest  uint64      // the highest index delivered
}

// round is one ReadIndex round with its reads.
type round struct {
	waiters []roundWaiter
	group   *readGroup // may be nil
	begun   time.Time
	moved   <-chan struct{} // closed if the leader has changed since begun

	index uint64 // the result, set when the round finishes
	err   error
}

func newRoundRunner(r *readRounds) *roundRunner {
	return &roundRunner{
		readRounds: r, gate: window.NewGate(),
		finished: make(chan *round, baseRounds+window.MaxExtra),
	}
}

// run starts rounds until ctx is canceled. It then leaves their waiters in the queue.
func (r *roundRunner) run(ctx context.Context) {
	for {
		flow := window.Flow{Base: baseRounds, RoundTrip: r.estimates.minRoundTime()}
		var wake <-chan struct{}
		var due <-chan time.Time
		switch d, full := r.gate.Delay(flow); {
		case d > 0:
			due = time.After(d)
		case !full:
			wake = r.wake
		}
		select {
		case <-ctx.Done():
			for _, w := range r.abandonOpen(errClosed) {
				r.fail(w, errClosed)
			}
			return
		case <-due:
		case <-wake:
			r.start(ctx, flow.Size() > baseRounds)
		case x := <-r.finished:
			r.finish(ctx, x)
		}
	}
}

// start begins a round if reads are waiting. A round that cannot overlap with the next one runs on
// the calling goroutine, which saves two goroutine handoffs.
func (r *roundRunner) start(ctx context.Context, overlap bool) {
	r.yieldForMoreReads()
	ws, c := r.beginRound()
	if len(ws) == 0 && c == nil {
		r.endRound()
		return
	}
	x := &round{waiters: ws, group: c, begun: time.Now(), moved: r.lead.changed()}
	r.open = append(r.open, x)
	r.gate.Add(0)
	if !overlap {
		x.index, x.err = r.index.runFastest(ctx, x.moved)
		r.finish(ctx, x)
		return
	}
	r.work.Go(func() {
		x.index, x.err = r.index.runFastest(ctx, x.moved)
		r.finished <- x
	})
}

// finish delivers the result of x. After a failure, it pauses before the next round.
func (r *roundRunner) finish(ctx context.Context, x *round) {
	r.gate.Done(0)
	r.endRound()
	at := slices.Index(r.open, x)
	if at < 0 {
		return
	}
	if x.err == nil {
		r.estimates.observeRound(x.begun)
		r.highest = max(r.highest, x.index)
		for _, served := range r.open[:at+1] {
			r.handleSuccess(served.group, served.waiters, r.highest, served.begun)
		}
		r.open = slices.Delete(r.open, 0, at+1)
		return
	}
	for _, w := range r.abandonOpen(x.err) {
		r.fail(w, r.unavailableAfter(x.err))
	}
	select {
	case <-ctx.Done():
	case <-x.moved:
	case <-time.After(r.cfg.Heartbeat / 4):
	}
	r.wake.Set()
}

// abandonOpen fails the groups of all open rounds with err, and requeues their waiters. It returns
// the waiters whose deadline has passed, which the caller must fail.
func (r *roundRunner) abandonOpen(err error) (late []roundWaiter) {
	var ws []roundWaiter
	for _, x := range r.open {
		r.handleFailure(x.group, x.begun, err)
		ws = append(ws, x.waiters...)
	}
	r.open = nil
	return r.requeue(ws, time.Now())
}
