package strong

import "time"

// The upper bounds of the fsync histogram double from 250 µs to 8.192 s.
const (
	firstFsyncBound = 250 * time.Microsecond
	fsyncBuckets    = 16
)

// fsyncLatency tracks the duration of durable log writes. Callers synchronize.
type fsyncLatency struct {
	buckets [fsyncBuckets]uint64 // not cumulative
	recent  time.Duration        // exponentially weighted moving average
}

func (l *fsyncLatency) observe(d time.Duration) {
	if l.recent == 0 {
		l.recent = d
	}
	l.recent += (d - l.recent) / 8
	for i := range l.buckets {
		if d <= firstFsyncBound<<i {
			l.buckets[i]++
			return
		}
	}
}

// histogram returns cumulative counts by upper bound in seconds.
func (l *fsyncLatency) histogram() map[float64]uint64 {
	counts, total := make(map[float64]uint64, fsyncBuckets), uint64(0)
	for i, n := range l.buckets {
		total += n
		counts[float64(firstFsyncBound<<i)/float64(time.Second)] = total
	}
	return counts
}

// FsyncLatency returns a moving average of the duration of recent log fsyncs, and a histogram of
// all fsyncs since startup. The histogram holds cumulative counts by upper bound in seconds.
// FsyncLatency does not wait for the disk.
func (t *Tier) FsyncLatency() (recent time.Duration, histogram map[float64]uint64) {
	t.metrics.mu.Lock()
	l := t.metrics.fsyncs
	t.metrics.mu.Unlock()
	return l.recent, l.histogram()
}

// diskBound reports whether this member's log writes determine the latency of a commit. It then
// spends messages to avoid waiting for consecutive writes.
func (t *Tier) diskBound() bool { return t.proposer.flow().DiskBound() }
