package eventual

import (
	"sync"

	"github.com/strata-coord/strata/internal/store/crdt"
)

const (
	// The queue's limit is minQueueLimit bytes, or 1/queueShare of the memory of all records if
	// that is more. A rewrite takes longer for more records, and the writes during it should fit.
	minQueueLimit = 16 << 20
	queueShare    = 4
	// vectorEntrySize is the approximate size of an entry of a version vector, in bytes.
	vectorEntrySize = 64
)

// journalQueue holds the changes that wait for the journal's goroutine, in the order in which they
// were made.
//
// The queue keeps superseded records in memory, which the memory budget does not count, so a
// stalled disk would exhaust the memory. A queue that exceeds its limit therefore overflows: it
// drops all changes, and ignores new ones until the next dequeue. The file is then incomplete, and
// must be rewritten before anything is appended. Until then it holds an older state, as after a
// crash.
type journalQueue struct {
	footprint func() int64 // returns the memory of all records

	mu         sync.Mutex
	queue      []journalBatch // guarded by mu
	queued     uint64         // the size of queue, in bytes; guarded by mu
	overflowed bool           // guarded by mu
	bytes      uint64         // bytes queued since free space was last measured; guarded by mu
}

// journalBatch holds the arguments for one call of encodeFrames.
type journalBatch struct {
	records []*crdt.Record
	head    *message // the vectors or the kind of the frames; nil for ordinary records
}

// append queues records to be written in the background, and performs no I/O. Records that this
// member wrote itself (own is true) are flushed sooner, and so is a queue that is filling up.
func (j *journal) append(rs []*crdt.Record, own bool) {
	if j == nil || len(rs) == 0 {
		return
	}
	if filling := j.enqueue(rs, nil); own || filling {
		j.own.Set()
	}
}

// appendDiscarded queues the removal of discarded state. The current vectors are written first,
// because they must reject the deleted records in place of the tombstones.
func (j *journal) appendDiscarded(d crdt.Discarded, known *message) {
	j.enqueue(nil, known)
	if len(d.Tombstones) > 0 {
		j.enqueue(d.Tombstones, &message{label: frameTombstones})
	}
	if len(d.Counters) > 0 {
		j.enqueue(d.Counters, &message{label: frameCounters})
	}
	if len(d.Recounted) > 0 {
		j.enqueue(d.Recounted, &message{label: frameRecounted})
	}
}

// enqueue adds a batch, and reports whether the queue should be flushed soon to avoid an overflow.
// The queue accepts a batch of any size while it is within its limit.
func (q *journalQueue) enqueue(rs []*crdt.Record, head *message) (filling bool) {
	size, limit := sizeOf(rs), uint64(max(minQueueLimit, q.footprint()/queueShare))
	if head != nil {
		size += uint64(len(head.known)+len(head.relayed)+len(head.dropped)) * vectorEntrySize
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.overflowed || q.queued > limit {
		q.queue, q.queued, q.bytes, q.overflowed = nil, 0, 0, true
		return true
	}
	if n := len(q.queue); n == 0 || head != nil || q.queue[n-1].head != nil {
		q.queue = append(q.queue, journalBatch{head: head})
	}
	last := &q.queue[len(q.queue)-1]
	last.records = append(last.records, rs...)
	q.queued += size
	q.bytes += size
	return q.queued > limit/4
}

// dequeue empties the queue. It returns the batches and their size, or reports an overflow.
func (q *journalQueue) dequeue() (batches []journalBatch, size uint64, overflowed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	batches, size, overflowed = q.queue, q.queued, q.overflowed
	q.queue, q.queued, q.overflowed = nil, 0, false
	return batches, size, overflowed
}
