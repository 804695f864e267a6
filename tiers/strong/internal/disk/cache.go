package disk

import (
	"sync"

	"github.com/hashicorp/raft"
)

// entryCache caches the most recent log entries, because Raft reads each entry back once per
// follower and once to apply it. The cached entries are contiguous, and all of them are also in the
// store.
type entryCache struct {
	mu    sync.RWMutex
	slots [recentEntries]raft.Log // ring buffer, indexed by Raft index; guarded by mu
	// first and last are the indexes of the cached range. mu guards these fields and bytes.
	first uint64
	last  uint64 // 0 if the cache is empty
	bytes int    // total data size of the cached entries
}

const (
	recentEntries = 256
	recentBytes   = 4 << 20
)

func (r *entryCache) get(index uint64, to *raft.Log) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.last == 0 || index < r.first || index > r.last {
		return false
	}
	*to = r.slots[index%recentEntries]
	return true
}

// add caches entries that were just stored, replacing any cached entries from their first index on.
// It retains their data, which is immutable.
func (r *entryCache) add(xs []*raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch begin := xs[0].Index; {
	case r.last == 0 || begin > r.last+1 || begin <= r.first:
		r.clear()
		r.first = begin
	default:
		for r.last >= begin { // drop the overwritten entries
			r.drop(r.last)
			r.last--
		}
	}
	for _, x := range xs {
		if x.Index-r.first >= recentEntries {
			r.drop(r.first)
			r.first++
		}
		r.slots[x.Index%recentEntries] = *x
		r.last = x.Index
		r.bytes += len(x.Data)
		for r.bytes > recentBytes && r.first < r.last {
			r.drop(r.first)
			r.first++
		}
	}
}

func (r *entryCache) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clear()
}

// clear empties the cache. The caller must hold r.mu.
func (r *entryCache) clear() {
	for ; r.last != 0 && r.first <= r.last; r.first++ {
		r.drop(r.first)
	}
	r.first, r.last = 0, 0
}

// drop evicts the entry at index. The caller must hold r.mu.
func (r *entryCache) drop(index uint64) {
	slot := &r.slots[index%recentEntries]
	r.bytes -= len(slot.Data)
	*slot = raft.Log{}
}
