package advice

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/text/clip"
	"github.com/strata-coord/strata/internal/traffic/batch"
	"github.com/strata-coord/strata/traffic"
)

const (
	// liveCapacity is the number of clients or paths that each detector tracks in a running server.
	// It limits memory use to a few megabytes.
	liveCapacity = 2000
	// minWindow is the shortest period for which a running server reports access patterns. Patterns
	// take time to emerge, and a busy server observes each connection only part of the time.
	minWindow = 5 * time.Minute
)

var _ traffic.Sink = (*Live)(nil)

// Live is a traffic.Sink that detects inefficient access patterns and forwards all records to
// another Sink, which controls sampling. It adds about a microsecond per sampled request. Its
// methods may be called concurrently.
type Live struct {
	traffic.Sink

	partly  atomic.Int64 // Unix time in nanoseconds when sampling was last active, or 0
	mu      sync.Mutex
	adviser *Adviser // guarded by mu
	// pending holds the requests that adviser has not seen yet. It is guarded by mu.
	pending batch.Buffer[traffic.Request]
}

// Beside returns a [Live] that analyzes requests for inefficient access patterns, and also passes
// them on to the sink s.
func Beside(s traffic.Sink) *Live {
	return &Live{Sink: s, adviser: newAdviser(liveCapacity)}
}

// Record implements traffic.Sink.
func (l *Live) Record(r *traffic.Request) {
	l.Sink.Record(r)
	if !r.Whole || r.For != 1 {
		l.partly.Store(r.At.UnixNano())
	}
	if !r.Whole && r.For == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending.Add(clip.Request(r), len(r.Path)+len(r.Identity)+len(r.Tag)) {
		l.pending.Flush(l.analyze)
	}
}

// analyze passes r to the adviser. The caller must hold l.mu.
func (l *Live) analyze(r *traffic.Request) {
	if r.Whole {
		l.adviser.addClipped(r)
	} else {
		l.adviser.refresh(r)
	}
}

// RecordLeft implements traffic.Sink.
func (l *Live) RecordLeft(x *traffic.Left) {
	l.Sink.RecordLeft(x)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending.Flush(l.analyze)
	l.adviser.Left(x)
}

// Findings returns the inefficient access patterns observed during the given recent period, which
// is extended to at least five minutes. See [Adviser.Findings].
func (l *Live) Findings(last time.Duration, limit int) []Finding {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending.Flush(l.analyze)
	if at := l.partly.Load(); at != 0 {
		l.adviser.partly = time.Unix(0, at)
	}
	return l.adviser.since(time.Now().Add(-max(last, minWindow)), limit)
}
