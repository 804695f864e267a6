package watch

import "sync/atomic"

// filter counts watches by the top-level znode of their paths, so that changes in subtrees without
// watches need neither the hub's lock nor a map lookup. It may be read concurrently with an update.
type filter struct {
	byTop     [256]atomic.Int32 // indexed by topHash
	wholeTree atomic.Bool       // the root has a recursive watch
}

// mayMatch returns false only if no watch can match an event at path.
func (f *filter) mayMatch(path string) bool {
	return f.byTop[topHash(path)].Load() > 0 || f.wholeTree.Load()
}

// topHash hashes the first element of path.
func topHash(path string) (h uint8) {
	for i := 1; i < len(path) && path[i] != '/'; i++ {
		h = h*31 + path[i]
	}
	return h
}
