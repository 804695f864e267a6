package logqueue

import (
	"context"
	"log/slog"
)

// batchSize is the approximate size in bytes of a queued item, without its Batch.
const batchSize = 200

// Batch holds the attributes of several records that have the same time, level and message. It is
// one item of a queue, which accepts or drops it as a whole, and builds each record only to write
// it. A batch that stores the common attributes once therefore needs much less space than its
// records would.
//
// A Batch must not change after the call of [WriteBatch].
type Batch interface {
	// Len returns the number of records.
	Len() int
	// Size returns the approximate size in bytes of the memory that the batch retains.
	Size() int
	// AddAttrs adds the attributes of record i to r.
	AddAttrs(r *slog.Record, i int)
}

// queuedBatch is the value of the attribute that carries a Batch to the enqueuer.
type queuedBatch struct{ Batch }

// WriteBatch logs the records of b with the time, level and message of header, which must have no
// attributes. If logger is not queued, it writes them before it returns.
func WriteBatch(ctx context.Context, logger *slog.Logger, header slog.Record, b Batch) {
	h := logger.Handler()
	if b.Len() == 0 || !h.Enabled(ctx, header.Level) {
		return
	}
	if _, queued := h.(*gate); queued {
		header.AddAttrs(slog.Any("batch", queuedBatch{b}))
		_ = h.Handle(ctx, header) // the queue counts failures
		return
	}
	for i := range b.Len() {
		r := header
		b.AddAttrs(&r, i)
		_ = h.Handle(ctx, r) // a failure of the log output cannot be logged
	}
}

// batchOf returns the Batch that r carries, or nil.
func batchOf(r *slog.Record) Batch {
	var found queuedBatch
	r.Attrs(func(a slog.Attr) bool {
		if a.Value.Kind() == slog.KindAny {
			found, _ = a.Value.Any().(queuedBatch)
		}
		return false
	})
	return found.Batch
}

// addBatch queues b, which the record header has carried.
func (e *enqueuer) addBatch(ctx context.Context, header *slog.Record, b Batch) {
	at, level, message := header.Time, header.Level, header.Message
	ctx = context.WithoutCancel(ctx)
	write := func(i int) error {
		r := slog.NewRecord(at, level, message, 0)
		b.AddAttrs(&r, i)
		return e.derived().Handle(ctx, r)
	}
	e.queue.add(item{share: shareOf(ctx), records: b.Len(), size: batchSize + b.Size(), write: write})
}
