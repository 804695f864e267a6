package order

import (
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/tree"
)

const (
	// HoldTime is the longest that a transaction waits to be batched with others while an entry is
	// in flight. Each entry costs every member about a millisecond of CPU time regardless of its
	// size. The next entry is therefore proposed only when the previous one commits, when holdTxns
	// transactions are queued, or after HoldTime.
	HoldTime = 2 * time.Millisecond
	holdTxns = 1024
	// busyHoldTime is the longer batching delay that replaces HoldTime while the uncommitted log
	// entry has at least busyTxns transactions. Commits are then limited by CPU time rather than by
	// round trips, and proposing more entries would only slow them down.
	busyHoldTime = 10 * time.Millisecond
	busyTxns     = 64
	// maxQueued and maxQueuedBytes limit the transactions that the leader has accepted but not yet
	// proposed. Beyond these limits, Add returns ErrBusy.
	maxQueued      = 16 * MaxBatchTxns
	maxQueuedBytes = 256 << 20
)

// ErrBusy indicates that the leader's proposal queue is full. The member resends the batch later.
var ErrBusy = errors.New("the leader's proposal queue is full")

// Queue collects the batches that members forward to the leader and packs them into Raft entries.
// It is safe for concurrent use.
type Queue struct {
	mu       sync.Mutex
	queue    []queuedBatch // in arrival order; mu guards this and the following fields
	queued   int           // number of transactions in queue
	bytes    int           // estimated size of queue
	since    time.Time     // arrival time of the oldest batch
	inFlight bool          // no entry has committed since the last proposal
	lastTxns int           // transactions in the last proposed entry; guarded by mu
	group    groupCommit
	wake     notify.Signal
}

type queuedBatch struct {
	*tree.Batch
	size int // estimated size in bytes
}

// NewQueue returns an empty proposal queue.
func NewQueue() *Queue { return &Queue{wake: notify.NewSignal()} }

// Add queues a batch that a member has forwarded. It returns ErrBusy if the queue is full.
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
	q.wake.Set()
	return nil
}

// Wake returns a channel that receives a value when there may be an entry to propose.
func (q *Queue) Wake() <-chan struct{} { return q.wake }

// Landed records that an entry has committed or failed, which allows the next entry to be proposed.
func (q *Queue) Landed() {
	q.mu.Lock()
	if q.inFlight {
		q.inFlight = false
		q.group.committed(time.Now())
	}
	waiting := len(q.queue) > 0
	q.mu.Unlock()
	if waiting {
		q.wake.Set()
	}
}

// Hold returns how much longer the next entry should wait for more transactions, or 0 if it should
// be proposed now. diskBound is window.Flow.DiskBound for the leader.
func (q *Queue) Hold(now time.Time, diskBound bool) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == 0 || q.queued >= holdTxns {
		return 0
	}
	if !q.inFlight {
		return q.group.wait(q.queued, q.since, now, diskBound)
	}
	hold := HoldTime
	if q.lastTxns >= busyTxns {
		hold = busyHoldTime
	}
	return max(0, hold-now.Sub(q.since))
}

// HasFullEntry reports whether so much is queued that waiting would not improve batching.
func (q *Queue) HasFullEntry() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.queued >= holdTxns || q.bytes >= MaxBatchBytes
}

// Drop empties the queue when this member loses leadership. The members resend their transactions
// to the next leader.
func (q *Queue) Drop() {
	q.mu.Lock()
	q.queue, q.queued, q.bytes = nil, 0, 0
	q.mu.Unlock()
}

// Next removes batches from the queue and returns them as one entry, with its estimated size in
// bytes. The size is at most twice MaxBatchBytes, unless a single transaction is larger. Next
// returns nil if the queue is empty.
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
	q.inFlight, q.lastTxns = true, txns
	q.group.proposed(txns, time.Now())
	return e, size
}
