package agentserver

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxSubtreeReads limits the subtree reads of a connection that are waiting, running or unsent.
	// A request counts once more for every subtreeRequestSize bytes of its own size.
	maxSubtreeReads    = 1024
	subtreeRequestSize = 16 << 10
	// maxUnsentSubtrees is the size of a connection's queued subtree responses from which its other
	// subtree reads wait.
	maxUnsentSubtrees = 1 << 20
	// subtreeRetryDelay is the mean delay that a refused read is given.
	subtreeRetryDelay = 500 * time.Millisecond

	// maxSmallSubtree is the footprint up to which a response needs no reservation.
	maxSmallSubtree = 512 << 10
	// maxWaitingSubtrees is the number of a connection's large reads at which its other reads wait
	// even while the budget is exhausted. A burst would otherwise execute all its reads only to
	// discard the results.
	maxWaitingSubtrees = 16
	// resultOverhead and omissionOverhead are the memory of a znode in a tiers.View and of a value
	// that an encoded response references, without paths and data.
	resultOverhead, omissionOverhead = 300, 80

	// stallTimeout is how long a silent connection can keep other reads waiting.
	stallTimeout = 5 * time.Second
	// silentAfter exceeds the time between the pings of an agent that waits for a response.
	silentAfter = 2 * time.Second
	// silenceInterval is the resolution with which both are measured.
	silenceInterval = 250 * time.Millisecond
)

var errSubtreeStalled = errors.New("the agent has stopped reading a subtree response while other reads wait")

// subtreeReads limits the subtree reads of one connection. It is safe for concurrent use.
//
// These reads can wait long for their turns, so they do not use the agent's quota, which its
// heartbeats need and which blocks the connection's reader. An excess read is refused instead.
//
// A small request can have a response of 32 MiB. The connection's queue is therefore paused while
// its responses are not being sent, and the agent's own speed limits the member's work and memory.
//
// A [responseBudget] limits the total of all connections. A connection has one reservation at a
// time, so that a slow reader cannot take the whole budget by repeating its read. Its other large
// reads discard their results and wait in order. To keep that rare, the queue starts one read at a
// time after a large result, and is paused until the large reads are done. It continues while those
// wait for other connections, which must not delay a small read.
type subtreeReads struct {
	pool  *turns.Pool
	queue *turns.Queue
	// reserving holds a value while a read has the connection's reservation, or awaits its grant.
	reserving chan struct{}

	mu           sync.Mutex // guards the remaining fields
	weight       int32      // of the admitted reads whose responses have not been encoded
	unsent       int        // the footprint of the queued responses
	large        int        // the reads that hold or await reserving
	awaitsBudget bool       // the connection's reservation has not been granted
}

func (s *subtreeReads) init(pool *turns.Pool) {
	s.pool, s.queue, s.reserving = pool, pool.NewQueue(), make(chan struct{}, 1)
}

// admit counts a read of the given weight, unless the connection has reached its limit.
func (s *subtreeReads) admit(weight int32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.weight >= maxSubtreeReads {
		return false
	}
	s.weight += weight
	return true
}

// add adjusts the weight of the admitted reads, and the size of their queued responses.
func (s *subtreeReads) add(weight, unsent int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.weight += weight
	s.unsent += int(unsent)
	s.updateQueue()
}

// addLarge adjusts the number of large reads.
func (s *subtreeReads) addLarge(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.large += n
	s.updateQueue()
}

func (s *subtreeReads) setAwaitsBudget(awaits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaitsBudget = awaits
	s.updateQueue()
}

// updateQueue pauses or resumes the queue. Callers hold mu.
func (s *subtreeReads) updateQueue() {
	maxLarge := 1
	if s.awaitsBudget {
		maxLarge = maxWaitingSubtrees
	}
	s.queue.SetPaused(s.unsent >= maxUnsentSubtrees || s.large >= maxLarge)
}

// beginLarge lets a large read use the connection's reservation, until it calls endLarge. If
// another read is using it, beginLarge clears v and waits. It fails if ctx is done.
func (s *subtreeReads) beginLarge(ctx context.Context, v *tiers.View) (waited bool, err error) {
	s.addLarge(1)
	select {
	case s.reserving <- struct{}{}:
		return false, nil
	default:
	}

	*v = tiers.View{} // a waiting read must not retain its result
	select {
	case s.reserving <- struct{}{}:
		return true, nil
	case <-ctx.Done():
		s.addLarge(-1)
		return true, ctxerr.Of(ctx)
	}
}

func (s *subtreeReads) endLarge() {
	<-s.reserving
	s.addLarge(-1)
}

// readSubtree starts a read that takes a turn, or refuses it with a *tiers.LimitedError.
func (ac *agentConn) readSubtree(ctx context.Context, f *protocol.Frame, q *tiers.Query) {
	weight := int32(1 + len(f.Body)/subtreeRequestSize)
	if !ac.subtrees.admit(weight) {
		ac.subtrees.pool.CountExcess()
		limited := &tiers.LimitedError{After: subtreeRetryDelay/2 + rand.N(subtreeRetryDelay)}
		ac.respondError(f.Number, &tiers.OpError{Op: "read", Path: q.Path, Err: limited})
		return
	}
	ac.reportUnchanged()
	r := &request{conn: ac, number: f.Number, subtreeWeight: weight, discardable: true}
	ctx, cancel := context.WithCancel(ctx)
	ac.setCancel(r.number, cancel)
	query := *q // capturing q would move the query of every ordinary read to the heap
	ac.work.Go(func() {
		v, reserved, err := ac.readWithinBudget(ctx, query)
		ac.clearCancel(r.number)
		cancel()
		if reserved == nil {
			r.respondView(&v, err)
			return
		}

		defer ac.subtrees.endLarge()
		defer ac.server.responses.release(reserved)
		r.reserved = reserved
		r.respondView(&v, err)
		ac.awaitWritten(reserved.written)
	})
}

// readWithinBudget executes a subtree read. The reservation is nil for a small response. Otherwise
// the caller must release it, and then call endLarge.
func (ac *agentConn) readWithinBudget(
	ctx context.Context, q tiers.Query,
) (v tiers.View, kept *reservation, err error) {
	v, err = ac.tier.Read(turns.WithQueue(ctx, ac.subtrees.queue), q)
	size := viewFootprint(&v)
	ac.subtrees.queue.SetSerial(size > maxSmallSubtree)
	if size <= maxSmallSubtree {
		return v, nil, err
	}
	discarded, waitErr := ac.subtrees.beginLarge(ctx, &v)
	if waitErr != nil {
		return v, nil, &tiers.OpError{Op: "read", Path: q.Path, Err: waitErr}
	}
	defer func() {
		if kept == nil {
			ac.subtrees.endLarge()
		}
	}()

	budget := &ac.server.responses
	for ; size > maxSmallSubtree; discarded = false {
		reserved, granted := budget.reserve(size)
		if granted && !discarded {
			return v, reserved, err
		}
		v = tiers.View{} // a waiting read must not retain its result
		if !granted {
			if err := ac.awaitGrant(ctx, reserved); err != nil {
				budget.release(reserved)
				return v, nil, &tiers.OpError{Op: "read", Path: q.Path, Err: err}
			}
		}

		// Rate limits have already charged the read. It precedes the new reads, which would only
		// discard their results while its reservation is unused.
		q.Waits = false
		v, err = ac.tier.Read(turns.WithQueue(ctx, ac.subtrees.pool.NewPriorityQueue()), q)

		// A subtree that grows steadily must not wait again and again, so some growth is accepted.
		accepted := size + size/2
		size = viewFootprint(&v)
		if size > maxSmallSubtree && size <= accepted {
			budget.resize(reserved, size)
			return v, reserved, err
		}
		budget.release(reserved)
	}
	return v, nil, err
}

// awaitGrant waits until r is granted. It fails if ctx is done.
func (ac *agentConn) awaitGrant(ctx context.Context, r *reservation) error {
	ac.subtrees.setAwaitsBudget(true)
	defer ac.subtrees.setAwaitsBudget(false)
	ac.subtrees.pool.CountDelay()

	return ac.measureSilence(ctx, r.granted, func(d time.Duration) {
		r.silent.Store(d >= silentAfter)
	})
}

// awaitWritten waits until a large response has been written or the connection has closed. It
// closes a stalled connection while other reads wait.
func (ac *agentConn) awaitWritten(written <-chan struct{}) {
	_ = ac.measureSilence(ac.ctx, written, func(d time.Duration) {
		if d >= stallTimeout && ac.server.responses.contended() {
			// Closing a TLS connection can block, which must not delay the reservation's release.
			ac.work.Go(func() { ac.link.Fail(errSubtreeStalled) })
		}
	})
}

// measureSilence periodically reports for how long nothing has arrived from the agent, until done
// is closed, ctx is done or the link fails. It counts ticks instead of reading the clock, so that a
// pause of this process is not attributed to the agent.
func (ac *agentConn) measureSilence(
	ctx context.Context, done <-chan struct{}, report func(time.Duration),
) error {
	tick := time.NewTicker(silenceInterval)
	defer tick.Stop()
	var silence time.Duration
	for {
		arrivals := ac.link.Arrivals()
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctxerr.Of(ctx)
		case <-ac.link.Done():
			return ac.link.Err()
		case <-tick.C:
		}
		silence += silenceInterval
		if ac.link.Arrivals() != arrivals {
			silence = 0
		}
		report(silence)
	}
}

// viewFootprint estimates the memory that the result of a subtree read retains. It includes the
// values, which the tree shares only until they change.
func viewFootprint(v *tiers.View) int {
	size := len(v.Data) + resultOverhead*len(v.Parts)
	for _, path := range v.Children {
		size += len(path)
	}
	for i := range v.Parts {
		size += len(v.Parts[i].View.Data)
	}
	return size
}

// encodedFootprint returns the memory that the output of c retains.
func encodedFootprint(c *wire.Codec) int {
	size := cap(c.Encoded())
	for _, o := range c.Omitted() {
		size += omissionOverhead + len(o.Data)
	}
	return size
}
