package book

import (
	"time"

	"github.com/strata-coord/strata/traffic"
)

// Total holds the cumulative counters of one operation since the Recorder was created.
type Total struct {
	Errors            int64
	BytesIn, BytesOut int64
	Answered          int64
	Took              time.Duration // total latency of the answered requests
	// Within is a cumulative histogram: Within[i] counts the requests that took at most
	// Bounds()[i].
	Within [len(bounds)]int64
}

var bounds = [...]time.Duration{
	250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond,
	5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second,
	2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

// Bounds returns the upper bounds of the buckets in Total.Within.
func Bounds() []time.Duration { return bounds[:] }

const (
	// maxOps limits the number of distinct operations, because clients can send arbitrary opcodes.
	maxOps = 64
	// otherOps is the name under which operations beyond maxOps are counted.
	otherOps = "other"
)

// totals holds the cumulative counters of all operations.
type totals map[string]*Total

func (t totals) add(r *traffic.Request) {
	op := r.Op
	if t[op] == nil && len(t) >= maxOps {
		op = otherOps
	}
	if t[op] == nil {
		t[op] = new(Total)
	}
	x, n := t[op], int64(r.For)
	x.BytesIn += n * int64(r.In)
	x.BytesOut += n * int64(r.Out)
	if r.Error != "" {
		x.Errors += n
	}
	if !r.Answered() {
		return
	}
	x.Answered += n
	x.Took += time.Duration(n) * r.Took
	for i := len(bounds) - 1; i >= 0 && r.Took <= bounds[i]; i-- {
		x.Within[i] += n
	}
}

// Totals returns a copy of the cumulative counters, keyed by operation.
func (r *Recorder) Totals() map[string]Total {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make(map[string]Total, len(r.totals))
	for op, t := range r.totals {
		all[op] = *t
	}
	return all
}
