package tally

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/traffic"
)

// Stats describes the activity of a node or agent since it was opened.
type Stats struct {
	// Reads counts queries, whether they were served locally or remotely. Writes counts
	// transactions.
	Reads, Writes Calls
	// Retries counts the requests that were resent after the connection to a member or the leader
	// was lost.
	Retries int64
	// Reconnects counts the connections to a member after the first. It is always 0 for a member.
	Reconnects int64
	// Staleness is an upper bound on the age of locally cached data. StalenessKnown is false if
	// nothing is cached or the bound is not known yet.
	Staleness      time.Duration
	StalenessKnown bool
	Sessions       int // sessions that the process currently has open
	Locks          int // locks held by those sessions
	Watches        int // active watches; at a member, this includes those of its clients
}

// Calls holds the counters and the latency histogram of reads or writes.
type Calls struct {
	Count  int64         // number of requests; estimated above 1,000 per second
	Errors int64         // number of requests that failed
	Sum    time.Duration // total latency of all requests
	// Buckets is a latency histogram. [Bound] returns the upper bound of each bucket.
	Buckets [Buckets]int64
}

// Buckets is the number of histogram buckets. The last one counts requests that took over a minute.
const Buckets = 54

// Bound returns the exclusive upper latency bound of a histogram bucket. The bounds double every
// two buckets: 1µs, 1.5µs, 2µs, 3µs, 4µs and so on.
func Bound(bucket int) time.Duration {
	d := time.Microsecond << (bucket / 2)
	if bucket%2 == 1 {
		d += d / 2
	}
	return d
}

// bucketOf returns the first bucket whose Bound is greater than d.
func bucketOf(d time.Duration) int {
	if d < time.Microsecond {
		return 0
	}
	bucket := 2*bits.Len64(uint64(d/time.Microsecond)) - 1
	if d >= Bound(bucket) {
		bucket++
	}
	return min(bucket, Buckets-1)
}

// Quantile returns the latency at the given quantile, rounded up to a bucket's [Bound]. It returns
// 0 if there were no requests.
func (c *Calls) Quantile(share float64) time.Duration {
	all := int64(0)
	for _, n := range c.Buckets {
		all += n
	}
	rest := int64(share * float64(all))
	for i, n := range c.Buckets {
		rest -= n
		if n > 0 && rest <= 0 {
			return Bound(i)
		}
	}
	return 0
}

// Mean returns the average latency, or 0 if there were no requests.
func (c *Calls) Mean() time.Duration { return c.Sum / time.Duration(max(1, c.Count)) }

// sums holds the atomic counters and latency histograms for a client's reads and writes.
type sums struct{ reads, writes calls }

type calls struct {
	count, errors, sum atomic.Int64
	buckets            [Buckets]atomic.Int64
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

func (c *calls) read() (x Calls) {
	x.Count, x.Errors, x.Sum = c.count.Load(), c.errors.Load(), time.Duration(c.sum.Load())
	for i := range c.buckets {
		x.Buckets[i] = c.buckets[i].Load()
	}
	return x
}

// Stats returns a Stats with only Reads and Writes filled in. Both are zero unless Config.Sums is
// set.
func (m *Meter) Stats() (s Stats) {
	if m.sums != nil {
		s.Reads, s.Writes = m.sums.reads.read(), m.sums.writes.read()
	}
	return s
}
