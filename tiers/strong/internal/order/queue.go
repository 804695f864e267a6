package order

import (
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

const (
	// HoldTime is how long a txn waits at most for others, while an entry is in flight. Each entry
	// costs every member about a millisecond of work whatever is in it; so the next one goes when
	// the one before is committed, when holdTxns wait, or after HoldTime.
	HoldTime = 2 * time.Millisecond
	holdTxns = 1024
	// maxQueued bounds what a leader holds of txns that are not in its log yet; beyond it members
	// are told to come again.
	maxQueued      = 16 * MaxBatchTxns
	maxQueuedBytes = 256 << 20
)

// ErrBusy says that a leader takes no more batches now: the member sends them again.
var ErrBusy = errors.New("the leader has too much queued")

// Queue packs what all members sent to this leader into raft entries. Its methods may be called
// concurrently.
type Queue struct {
	mu       sync.Mutex
	queue    []queuedBatch // guarded by mu; in order of arrival
	queued   int           // guarded by mu; txns in queue
	bytes    int           // guarded by mu; in queue, about
	since    time.Time     // guarded by mu; when the oldest in queue came
	inFlight bool          // guarded by mu; nothing was committed since the last entry went
	group    groupCommit   // guarded by mu
	wake     notify.Signal
}

type queuedBatch struct {
	*tree.Batch
	size int // bytes, about
}

// NewQueue returns an empty one.
func NewQueue() *Queue { return &Queue{wake: notify.NewSignal()} }

// Add takes a batch that a member has sent. Error: ErrBusy.
func (q *Queue) Add(b *tree.Batch) error {
	size := 0
	for i := range b.Txns {
		size += Size(&b.Txns[i])
	}
	q.mu.Lock()
	if q.queued > maxQueued || q.bytes > maxQueuedBytes {
		q.mu.Unlock()
		return ErrBusy
	}
	if len(q.queue) == 0 {
		q.since = time.Now()
	}
	q.queue = append(q.queue, queuedBatch{b, size})
	q.queued += len(b.Txns)
	q.bytes += size
	if q.inFlight {
		q.group.arrivedLate(len(b.Txns))
	}
	q.mu.Unlock()
	q.Signal()
	return nil
}

// Wake gets a value when there may be something to propose.
func (q *Queue) Wake() <-chan struct{} { return q.wake }

// Signal wakes the proposer.
func (q *Queue) Signal() {
	q.wake.Set()
}

// Landed notes that an entry is committed, or lost: the next one may go.
func (q *Queue) Landed() {
	q.mu.Lock()
	if q.inFlight {
		q.inFlight = false
		q.group.committed(time.Now())
	}
	q.mu.Unlock()
	q.Signal()
}

// Hold returns how long the next entry still waits for more txns; 0: it goes.
func (q *Queue) Hold(now time.Time) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == 0 || q.queued >= holdTxns {
		return 0
	}
	if !q.inFlight {
		return q.group.wait(q.queued, q.since, now)
	}
	return max(0, HoldTime-now.Sub(q.since))
}

// Drop empties the queue when the leadership is lost: the members send it to the next leader.
func (q *Queue) Drop() {
	q.mu.Lock()
	q.queue, q.queued, q.bytes = nil, 0, 0
	q.mu.Unlock()
}

// Next returns one entry's worth, of about size bytes: at most twice MaxBatchBytes, or a single
// batch that is larger, as its txn is. nil: there is nothing.
func (q *Queue) Next() (e *tree.Entry, size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == 0 {
		return nil, 0
	}
	e = &tree.Entry{}
	txns := 0
	for len(q.queue) > 0 && (txns == 0 || (txns < MaxBatchTxns && size < MaxBatchBytes)) {
		b := q.queue[0]
		if txns > 0 && size+b.size > 2*MaxBatchBytes {
			break
		}
		q.queue[0] = queuedBatch{}
		q.queue = q.queue[1:]
		e.Batches = append(e.Batches, *b.Batch)
		txns += len(b.Txns)
		size += b.size
	}
	q.queued -= txns
	q.bytes -= size
	q.inFlight = true
	q.group.proposed(txns, time.Now())
	return e, size
}
