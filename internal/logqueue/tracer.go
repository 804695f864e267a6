package logqueue

import (
	"context"
	"log/slog"
	"time"

	"github.com/strata-coord/strata/traffic"
)

// spanSize is the approximate size in bytes of a span that waits for its export.
const spanSize = 1 << 10

// Tracer ends the spans of another tracer through a queue. The span of a write ends on the
// goroutine that applies the Raft log, and a synchronous exporter does its I/O in that call.
// Beginning a span does no I/O, and must return the span's ID, so it is not queued.
type Tracer struct {
	output traffic.Tracer
	queue  queue
}

// OpenTracer replaces *tracer with a queued one, and logs the number of dropped spans to log. If
// *tracer is nil, it returns nil. The caller must close the result.
func OpenTracer(tracer *traffic.Tracer, log *slog.Logger) *Tracer {
	if *tracer == nil {
		return nil
	}
	t := &Tracer{output: *tracer}
	t.queue.report = func(_ time.Time, lost counts) error {
		log.Warn("trace spans were dropped because the tracer is too slow",
			"dropped", lost[Diagnostics])
		return nil
	}
	*tracer = t
	return t
}

// Begin implements traffic.Tracer.
func (t *Tracer) Begin(ctx context.Context, s *traffic.Step) (string, func(time.Time, error)) {
	id, end := t.output.Begin(ctx, s)
	return id, func(at time.Time, err error) {
		t.queue.add(item{records: 1, size: spanSize, write: func(int) error {
			end(at, err)
			return nil
		}})
	}
}

// Close ends the queued spans, with the bounds of [Log.Close]. t may be nil.
func (t *Tracer) Close(ctx context.Context) {
	if t != nil {
		t.queue.close(ctx)
	}
}
