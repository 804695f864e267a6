package zkcompat

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// metrics holds one connection's statistics for the four-letter word "cons". output.mu guards it.
type metrics struct {
	received, sent uint64
	lastOp         jute.Opcode
	lastXid        int32
	lastZxid       int64
	lastReply      int64 // time of the last reply in Unix milliseconds, or 0
	latency        latency
}

// reply counts a reply that is about to be sent.
func (f *metrics) reply(s *slot, now time.Time) {
	f.lastReply, s.took = now.UnixMilli(), now.Sub(s.at)
	f.latency.add(s.took)
	f.lastOp, f.lastXid = s.op, s.xid
}

// latency summarizes request latencies and remembers the most recent one.
type latency struct {
	tiers.Measure
	last time.Duration
}

func (l *latency) add(d time.Duration) {
	l.Add(d)
	l.last = d
}

// totals holds the server-wide metrics.
type totals struct {
	received, sent atomic.Uint64
	outstanding    atomic.Int64
	authFailures   atomic.Uint64
	handshakes     atomic.Int64 // TLS handshakes in progress
	// dropped counts the connections closed since startup because of the memory limit.
	dropped atomic.Uint64
	refused atomic.Uint64 // connections rejected by a connection limit since startup

	latency, reads, updates    meter        // latency of all requests except pings, and by kind
	lastSize, minSize, maxSize atomic.Int64 // reply sizes in bytes; -1 until the first reply
}

// meter accumulates the count, sum, minimum and maximum of durations. It is safe for concurrent
// use.
type meter struct {
	count, sum, min, max atomic.Int64 // in nanoseconds; min starts at math.MaxInt64
}

func (m *meter) reset() {
	m.count.Store(0)
	m.sum.Store(0)
	m.min.Store(math.MaxInt64)
	m.max.Store(0)
}

func (m *meter) add(l *latency) {
	if l.Count == 0 {
		return
	}
	m.count.Add(l.Count)
	m.sum.Add(int64(l.Sum))
	lower(&m.min, int64(l.Min))
	raise(&m.max, int64(l.Max))
}

func (m *meter) measure() tiers.Measure {
	x := tiers.Measure{
		Count: m.count.Load(),
		Sum:   time.Duration(m.sum.Load()),
		Max:   time.Duration(m.max.Load()),
	}
	if x.Count > 0 {
		x.Min = time.Duration(m.min.Load())
	}
	return x
}

// byKind returns the latency of reads and of updates, measured from reading a request to sending
// its reply.
func (t *totals) byKind() (reads, updates tiers.Measure) {
	return t.reads.measure(), t.updates.measure()
}

func newTotals() *totals {
	t := new(totals)
	t.reset()
	return t
}

// reset clears the request counters and latency statistics. The number of outstanding requests is
// unaffected.
func (t *totals) reset() {
	t.received.Store(0)
	t.sent.Store(0)
	t.authFailures.Store(0)
	t.latency.reset()
	t.reads.reset()
	t.updates.reset()
	t.lastSize.Store(-1)
	t.minSize.Store(-1)
	t.maxSize.Store(-1)
}

// tally accumulates the metrics of one output batch. All connections share the totals, so updating
// them once per batch reduces contention.
type tally struct {
	reads, updates             latency
	lastSize, minSize, maxSize int // reply sizes in bytes; valid if the batch has replies
}

// reply records a reply with latency d and the given size in bytes.
func (t *tally) reply(op jute.Opcode, d time.Duration, size int) {
	if t.reads.Count+t.updates.Count == 0 || size < t.minSize {
		t.minSize = size
	}
	t.lastSize, t.maxSize = size, max(t.maxSize, size)
	if op.Writes() {
		t.updates.add(d)
	} else {
		t.reads.add(d)
	}
}

// recordBatch adds a batch of n replies and events to the totals. b holds the metrics of its
// replies.
func (t *totals) recordBatch(n int, b *tally) {
	t.sent.Add(uint64(n))
	replies := b.reads.Count + b.updates.Count
	if replies == 0 {
		return
	}
	t.outstanding.Add(-replies)
	t.latency.add(&b.reads)
	t.latency.add(&b.updates)
	t.reads.add(&b.reads)
	t.updates.add(&b.updates)
	t.lastSize.Store(int64(b.lastSize))
	raise(&t.maxSize, int64(b.maxSize))
	if t.minSize.Load() >= 0 || !t.minSize.CompareAndSwap(-1, int64(b.minSize)) {
		lower(&t.minSize, int64(b.minSize))
	}
}

func lower(a *atomic.Int64, v int64) {
	for old := a.Load(); v < old && !a.CompareAndSwap(old, v); old = a.Load() {
	}
}

func raise(a *atomic.Int64, v int64) {
	for old := a.Load(); v > old && !a.CompareAndSwap(old, v); old = a.Load() {
	}
}

// Stats holds a server's metrics.
type Stats struct {
	Connections int    // currently open connections
	Outstanding int    // requests that are waiting for a reply
	Received    uint64 // requests received since startup or the last "srst" reset
	Sent        uint64 // replies and events sent in the same period
	Refused     uint64 // connections rejected by a connection limit since startup
	// Dropped counts the connections closed since startup because of Config.MaxMemory.
	Dropped uint64

	// The latencies are measured from reading a request to sending its reply, since startup or the
	// last "srst" reset. Pings are excluded.
	MinLatency, AvgLatency, MaxLatency time.Duration
}

func (t *totals) stats() Stats {
	l := t.latency.measure()
	return Stats{
		Outstanding: int(t.outstanding.Load()),
		Received:    t.received.Load(),
		Sent:        t.sent.Load(),
		Refused:     t.refused.Load(),
		Dropped:     t.dropped.Load(),
		MinLatency:  l.Min,
		AvgLatency:  l.Mean(),
		MaxLatency:  l.Max,
	}
}
