package traffic

import "time"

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
	// Buckets is a latency histogram. [LatencyBound] returns the upper bound of each bucket.
	Buckets [LatencyBuckets]int64
}

// LatencyBuckets is the number of histogram buckets. The last one counts requests that took over a
// minute.
const LatencyBuckets = 54

// LatencyBound returns the exclusive upper latency bound of a histogram bucket. The bounds double
// every two buckets: 1µs, 1.5µs, 2µs, 3µs, 4µs and so on.
func LatencyBound(bucket int) time.Duration {
	d := time.Microsecond << (bucket / 2)
	if bucket%2 == 1 {
		d += d / 2
	}
	return d
}

// Quantile returns the latency at the given quantile, rounded up to a bucket's [LatencyBound]. It
// returns 0 if there were no requests.
func (c *Calls) Quantile(share float64) time.Duration {
	all := int64(0)
	for _, n := range c.Buckets {
		all += n
	}
	rest := int64(share * float64(all))
	for i, n := range c.Buckets {
		rest -= n
		if n > 0 && rest <= 0 {
			return LatencyBound(i)
		}
	}
	return 0
}

// Mean returns the average latency, or 0 if there were no requests.
func (c *Calls) Mean() time.Duration { return c.Sum / time.Duration(max(1, c.Count)) }
