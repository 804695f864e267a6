package logqueue

import (
	"context"
	"sync"
	"time"
)

const (
	// shareBytes is the size of each share, enough for the audit records of about 25,000 single
	// writes, or of 170,000 operations in large transactions. The last item may exceed it.
	shareBytes = 16 << 20
	// stallTimeout is how long a flush waits for an output that makes no progress.
	stallTimeout = 2 * time.Second
	// flushTimeout is how long a flush waits for an output that is only slow.
	flushTimeout = 5 * time.Second
)

// Share is the part of a queue that one class of records uses.
type Share int

// These are the values of Share.
const (
	Diagnostics Share = iota // the default
	ClientAudit              // audit records of ordinary clients
	AdminAudit               // audit records of administrators
	shares
)

type shareKey struct{}

// WithShare returns a context for logging records that use the given share.
func WithShare(ctx context.Context, s Share) context.Context {
	return context.WithValue(ctx, shareKey{}, s)
}

func shareOf(ctx context.Context) Share {
	s, _ := ctx.Value(shareKey{}).(Share)
	return s
}

// counts holds a number for each share.
type counts [shares]int

// item holds one or more records, each of which is one call of the output.
type item struct {
	write   func(record int) error
	records int
	share   Share
	size    int // approximate memory use in bytes
}

// queue calls an output from one goroutine, which runs only while there are items.
type queue struct {
	// report notifies the output of the records that were lost before the given time.
	report func(at time.Time, lost counts) error

	mu         sync.Mutex // guards the following fields
	items      []item
	pending    int    // records that are queued or being written
	bytes      counts // the size of the items with pending records
	unreported counts
	dropped    uint64        // all records that were ever lost
	steps      uint64        // calls of the output that have returned
	draining   bool          // the goroutine is running
	stalled    bool          // a flush has timed out since the last step
	progress   chan struct{} // closed at the next step; nil unless a flush is waiting
	closed     bool
}

// add queues an item, or counts its records as lost. It never blocks.
func (q *queue) add(x item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	if q.bytes[x.share] >= shareBytes {
		q.countLoss(x.share, x.records)
		return
	}
	q.pending += x.records
	q.bytes[x.share] += x.size
	q.items = append(q.items, x)
	if !q.draining {
		q.draining = true
		go q.drain() // flush waits for it
	}
}

func (q *queue) countLoss(s Share, records int) {
	q.unreported[s] += records
	q.dropped += uint64(records)
}

// drain writes rounds of items until the queue is empty. It reports losses after the round that
// preceded them. A failed report is repeated only with the next item, because an output that has
// failed usually keeps failing.
func (q *queue) drain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for reportFailed := false; len(q.items) > 0 || q.unreported != (counts{}) && !reportFailed; {
		round, lost, at := q.items, q.unreported, time.Now()
		q.items, q.unreported = nil, counts{}
		for i, x := range round {
			round[i] = item{}
			for record := range x.records {
				if !q.step(func() error { return x.write(record) }) {
					q.countLoss(x.share, 1)
				}
				q.pending--
			}
			q.bytes[x.share] -= x.size
		}
		reportFailed = lost != (counts{}) && !q.step(func() error { return q.report(at, lost) })
		if reportFailed {
			for s, n := range lost {
				q.unreported[s] += n
			}
		}
	}
	q.draining = false
	q.notifyFlushes()
}

// step calls the output, unless the queue is closed, and reports whether the call has succeeded.
// The caller holds mu, which step releases during the call.
func (q *queue) step(write func() error) bool {
	if q.closed {
		return false
	}
	q.mu.Unlock()
	err := write()
	q.mu.Lock()
	q.steps++
	q.stalled = false
	q.notifyFlushes()
	return err == nil
}

func (q *queue) notifyFlushes() {
	if q.progress != nil {
		close(q.progress)
		q.progress = nil
	}
}

// flush waits until the pending records are written, the output has stalled, or ctx is done. Nested
// components flush one after the other, so only the first one waits for a stalled output.
func (q *queue) flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	q.mu.Lock()
	defer q.mu.Unlock()
	last := q.steps + uint64(q.pending) + 2 // they are in two rounds, each with a report of losses
	for q.draining && q.steps < last && !q.stalled && ctx.Err() == nil {
		if q.progress == nil {
			q.progress = make(chan struct{})
		}
		progress, steps, timedOut := q.progress, q.steps, false
		q.mu.Unlock()
		select {
		case <-progress:
		case <-ctx.Done():
		case <-time.After(stallTimeout):
			timedOut = true
		}
		q.mu.Lock()
		if timedOut && q.steps == steps {
			q.stalled = true
		}
	}
}

// close flushes the queue, and discards the items that remain.
func (q *queue) close(ctx context.Context) {
	q.flush(ctx)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
}

func (q *queue) droppedRecords() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}
