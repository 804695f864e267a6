package logqueue

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	lostLinesMessage = "log lines were dropped because the log output is too slow or has failed"
	lostAuditMessage = "audit: records were dropped because the log output is too slow"

	// recordSize is the approximate size in bytes of a queued record, without its attributes.
	recordSize = 400
)

// Log is one component's use of a logger. Its methods may be called concurrently.
type Log struct {
	// Logger never waits for the output.
	Logger *slog.Logger
	// Output is the argument of Open.
	Output *slog.Logger

	queue  *queue
	shared bool // another Log owns the queue
	closed atomic.Bool
}

// Open returns a Log that writes to output, or discards all records if output is nil. The caller
// must close it.
func Open(output *slog.Logger) *Log {
	if output == nil {
		output = slog.New(slog.DiscardHandler)
	}
	l, h := &Log{Output: output}, output.Handler()
	if queued, ok := h.(*gate); ok {
		l.queue, l.shared = queued.log.queue, true
	} else {
		l.queue = &queue{report: func(at time.Time, lost counts) error {
			return reportLoss(output.Handler(), at, lost)
		}}
		h = &enqueuer{l.queue, h, func() slog.Handler { return output.Handler() }}
	}
	l.Logger = slog.New(&gate{h, l})
	return l
}

// Wrap replaces Logger with wrap(Logger), for a wrapper that never blocks. Unlike the wrapper
// itself, the new Logger still shares its queue with nested components. The wrapper receives a
// [Batch] as one record, which it must pass on unchanged. Call Wrap before using l.
func (l *Log) Wrap(wrap func(*slog.Logger) *slog.Logger) {
	l.Logger = slog.New(&gate{wrap(l.Logger).Handler(), l})
}

// Close writes the queued records, with a bounded wait that also ends with ctx. Logger then
// discards all records.
func (l *Log) Close(ctx context.Context) {
	l.closed.Store(true)
	if l.shared {
		l.queue.flush(ctx)
	} else {
		l.queue.close(ctx)
	}
}

// Dropped returns the number of records that l and other have dropped. other may be nil.
func (l *Log) Dropped(other *Log) uint64 {
	n := l.queue.droppedRecords()
	if other != nil && other.queue != l.queue {
		n += other.queue.droppedRecords()
	}
	return n
}

// Flush waits until the records of logger have been written, with the bounds of [Log.Close]. It
// returns immediately if logger is not queued.
func Flush(ctx context.Context, logger *slog.Logger) {
	if queued, ok := logger.Handler().(*gate); ok {
		queued.log.queue.flush(ctx)
	}
}

func reportLoss(h slog.Handler, at time.Time, lost counts) error {
	write := func(message string, dropped int, more ...any) error {
		if dropped == 0 || !h.Enabled(context.Background(), slog.LevelError) {
			return nil
		}
		r := slog.NewRecord(at, slog.LevelError, message, 0)
		r.Add("dropped", dropped)
		r.Add(more...)
		return h.Handle(context.Background(), r)
	}
	return errors.Join(write(lostLinesMessage, lost[Diagnostics]),
		write(lostAuditMessage, lost[ClientAudit]+lost[AdminAudit],
			"of_administrators", lost[AdminAudit]))
}

// gate is the handler of Log.Logger. It passes records to a handler that never blocks, until its
// Log is closed.
type gate struct {
	next slog.Handler
	log  *Log
}

func (g *gate) Enabled(ctx context.Context, level slog.Level) bool {
	return !g.log.closed.Load() && g.next.Enabled(ctx, level)
}

func (g *gate) Handle(ctx context.Context, r slog.Record) error {
	if g.log.closed.Load() {
		return nil
	}
	return g.next.Handle(ctx, r)
}

func (g *gate) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &gate{g.next.WithAttrs(attrs), g.log}
}

func (g *gate) WithGroup(name string) slog.Handler { return &gate{g.next.WithGroup(name), g.log} }

// enqueuer queues records for an output. Callers reach only the output's Enabled method: its
// WithAttrs and WithGroup may take the lock that a blocked Handle holds.
type enqueuer struct {
	queue *queue
	root  slog.Handler
	// derived returns root with the attributes and groups that were added to this handler. Only the
	// queue's goroutine calls it.
	derived func() slog.Handler
}

func (e *enqueuer) Enabled(ctx context.Context, level slog.Level) bool {
	return e.root.Enabled(ctx, level)
}

func (e *enqueuer) Handle(ctx context.Context, r slog.Record) error {
	if b := batchOf(&r); b != nil {
		e.addBatch(ctx, &r, b)
		return nil
	}
	resolved, size := slog.NewRecord(r.Time, r.Level, r.Message, r.PC), recordSize+len(r.Message)
	r.Attrs(func(a slog.Attr) bool {
		a = resolve(a)
		resolved.AddAttrs(a)
		size += sizeOf(a)
		return true
	})
	e.queue.add(item{share: shareOf(ctx), records: 1, size: size, write: func(int) error {
		return e.derived().Handle(context.WithoutCancel(ctx), resolved)
	}})
	return nil
}

func (e *enqueuer) WithAttrs(attrs []slog.Attr) slog.Handler {
	attrs = resolveAll(attrs)
	return &enqueuer{e.queue, e.root,
		sync.OnceValue(func() slog.Handler { return e.derived().WithAttrs(attrs) })}
}

func (e *enqueuer) WithGroup(name string) slog.Handler {
	return &enqueuer{e.queue, e.root,
		sync.OnceValue(func() slog.Handler { return e.derived().WithGroup(name) })}
}
