package mirror

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/strata-coord/strata/tiers"
)

// readQueue tracks the incomplete Follow requests that a session has sent to the member for one
// kind of tree. The member orders the reads that it serves, but can reject one ahead of its turn.
// The cache may serve that read only after the earlier reads, and before the later ones.
type readQueue struct {
	mu       sync.Mutex
	last     uint64   // the number of the latest read
	inFlight []uint64 // ascending
	served   uint64   // the latest read that followed another request and has shown a state
	waiters  map[uint64]chan struct{}
}

// readTurn is a read's place in a readQueue.
type readTurn struct {
	queue   *readQueue
	number  uint64
	follows bool // false for a read that is independent of earlier ones
}

// push adds a read. The caller must call finish on the result.
func (q *readQueue) push(follows bool) readTurn {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last++
	q.inFlight = append(q.inFlight, q.last)
	return readTurn{q, q.last, follows}
}

// busy reports whether a read is incomplete. q may be nil.
func (q *readQueue) busy() bool {
	if q == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.inFlight) > 0
}

// wait blocks until the reads that r follows have finished. It returns false if ctx is done first.
func (r readTurn) wait(ctx context.Context) bool {
	q, ready := r.queue, make(chan struct{})
	q.mu.Lock()
	if !r.follows || q.inFlight[0] == r.number {
		q.mu.Unlock()
		return true
	}
	if q.waiters == nil {
		q.waiters = make(map[uint64]chan struct{})
	}
	q.waiters[r.number] = ready
	q.mu.Unlock()
	select {
	case <-ready:
		return true
	case <-ctx.Done():
		return false
	}
}

// overtaken reports whether a later read has shown a state, which may be older than the cache's.
func (r readTurn) overtaken() bool {
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	return r.queue.served > r.number
}

// finish removes the read, whose result must already be recorded in the session's mark.
func (r readTurn) finish(err error) {
	q := r.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if r.follows && (err == nil || errors.Is(err, tiers.ErrNoNode)) {
		q.served = max(q.served, r.number)
	}
	delete(q.waiters, r.number)
	wasFirst := q.inFlight[0] == r.number
	q.inFlight = removeNumber(q.inFlight, r.number)
	if wasFirst && len(q.inFlight) > 0 {
		if ready := q.waiters[q.inFlight[0]]; ready != nil {
			close(ready)
		}
	}
}

// removeNumber removes n from an ascending list that contains it. Removing the first number takes
// constant time, and a list that becomes empty keeps its capacity.
func removeNumber(list []uint64, n uint64) []uint64 {
	i, _ := slices.BinarySearch(list, n)
	if i == 0 && len(list) > 1 {
		return list[1:]
	}
	return slices.Delete(list, i, i+1)
}
