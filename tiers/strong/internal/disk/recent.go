package disk

import (
	"sync"

	"github.com/hashicorp/raft"
)

// recent caches the last entries of the log: raft reads each entry back from its store,
// once for each follower and once to apply it. It holds nothing that is not in the store, and
// everything in it follows without gaps.
type entryCache struct {
	mu    sync.RWMutex
	slots [recentEntries]raft.Log // guarded by mu; an entry is at its index modulo recentEntries
	// Guarded by mu; the first and the last entry that is there, as all below.
	first uint64
	last  uint64 // 0: none
	bytes int    // of their data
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

// add caches what was stored, in the place of what was there before. Data of entries does not
// change any more.
func (r *entryCache) add(xs []*raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch begin := xs[0].Index; {
	case r.last == 0 || begin > r.last+1 || begin <= r.first:
		r.clear()
		r.first = begin
	default:
		for r.last >= begin { // replaced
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

// clear is forget for callers that hold mu.
func (r *entryCache) clear() {
	for ; r.last != 0 && r.first <= r.last; r.first++ {
		r.drop(r.first)
	}
	r.first, r.last = 0, 0
}

// drop is for callers that hold mu.
func (r *entryCache) drop(index uint64) {
	slot := &r.slots[index%recentEntries]
	r.bytes -= len(slot.Data)
	*slot = raft.Log{}
}
