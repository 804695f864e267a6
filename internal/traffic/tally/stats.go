package tally

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/traffic"
)

// bucketOf returns the first bucket whose bound is greater than d.
func bucketOf(d time.Duration) int {
	if d < time.Microsecond {
		return 0
	}
	bucket := 2*bits.Len64(uint64(d/time.Microsecond)) - 1
	if d >= traffic.LatencyBound(bucket) {
		bucket++
	}
	return min(bucket, traffic.LatencyBuckets-1)
}

// sums holds the atomic counters and latency histograms for a client's reads and writes.
type sums struct{ reads, writes calls }

type calls struct {
	count, errors, sum atomic.Int64
	buckets            [traffic.LatencyBuckets]atomic.Int64
}

func (s *sums) add(r *traffic.Request, weight int, writes bool) {
	c, n := &s.reads, int64(weight)
	if writes {
		c = &s.writes
	}
	c.count.Add(n)
	if r.Error != "" {
		c.errors.Add(n)
	}
	c.sum.Add(n * int64(r.Took))
	c.buckets[bucketOf(r.Took)].Add(n)
}

func (c *calls) read() (x traffic.Calls) {
	x.Count, x.Errors, x.Sum = c.count.Load(), c.errors.Load(), time.Duration(c.sum.Load())
	for i := range c.buckets {
		x.Buckets[i] = c.buckets[i].Load()
	}
	return x
}

// Stats returns a Stats with only Reads and Writes filled in. Both are zero unless Config.Sums is
// set.
func (m *Meter) Stats() (s traffic.Stats) {
	if m.sums != nil {
		s.Reads, s.Writes = m.sums.reads.read(), m.sums.writes.read()
	}
	return s
}
