package disk

import (
	"slices"
	"sync"
)

const (
	// sizeMarkInterval is the number of log bytes between two marks, and thus the accuracy of
	// logSizes.
	sizeMarkInterval = 256 << 10
	// EntryOverhead is the approximate number of bytes that the log stores in addition to an
	// entry's data.
	EntryOverhead = 64
)

// logSizes estimates the size of a suffix of the log without reading it. It counts only the entries
// stored since startup. The zero value is ready to use, and it is safe for concurrent use.
type logSizes struct {
	mu    sync.Mutex
	total uint64     // bytes stored since startup; guarded by mu
	marks []sizeMark // in ascending order; guarded by mu
}

// sizeMark records the value of logSizes.total before the entry at index was stored.
type sizeMark struct{ index, total uint64 }

// add records a write of size bytes whose first entry is at index.
func (s *logSizes) add(index uint64, size int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.marks); n == 0 || s.total-s.marks[n-1].total >= sizeMarkInterval {
		s.marks = append(s.marks, sizeMark{index, s.total})
	}
	s.total += uint64(size)
}

// from returns an upper bound on the size of the entries from index on.
func (s *logSizes) from(index uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.marks) == 0 {
		return 0
	}
	return s.total - s.marks[s.find(index)].total
}

// dropBefore discards the marks that only the entries before index need.
func (s *logSizes) dropBefore(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.marks = slices.Delete(s.marks, 0, s.find(index))
}

// find returns the position of the last mark at or before index, or 0. The caller must hold s.mu.
func (s *logSizes) find(index uint64) int {
	i := len(s.marks) - 1
	for i > 0 && s.marks[i].index > index {
		i--
	}
	return max(i, 0)
}

// compactionLimit returns the last entry that a compaction up to the given index may delete. It
// spares the entries that catching-up followers need, except those of a follower that is so far
// behind that they exceed the budget.
func (l *Log) compactionLimit(to uint64) uint64 {
	if l.c.Retain == nil || !l.c.Leads() { // a leader deletes entries only to compact its log
		return to
	}
	needed, budget := l.c.Retain()
	for _, index := range needed {
		if index > to {
			continue
		}
		if size := l.sizes.from(index); size < budget {
			to = max(index, 1) - 1
		} else {
			l.c.Disk.log.Warn("compacting log entries that a lagging member needs, because they exceed the disk budget; it will receive a new snapshot",
				"index", index, "bytes", size, "budget", budget)
		}
	}
	return to
}
