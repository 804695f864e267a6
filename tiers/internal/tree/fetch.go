package tree

import "slices"

// prefetchThreshold is the number of znodes above which a tree no longer fits in the CPU caches.
const prefetchThreshold = 1 << 16

// Fetch prefetches the znodes that an entry will modify into the CPU cache. Loading many at once
// overlaps the cache misses that Apply would otherwise take one by one in a large tree. Fetch does
// not modify the tree, and must be called from the apply goroutine before the entry is applied.
func (t *Tree) Fetch(e *Entry) {
	if t.znodes.size < prefetchThreshold {
		return
	}
	for i := range e.Batches {
		for txns := range slices.Chunk(e.Batches[i].Txns, len(t.fetched)) {
			n := 0
			for j := range txns {
				if len(txns[j].Ops) > 0 {
					t.fetched[n] = t.znodes.probableEntry(txns[j].Ops[0].Path)
					n++
				}
			}
			for _, z := range t.fetched[:n] {
				if z != nil && len(z.value) > 0 {
					t.touched += z.value.touch() + int(z.key[len(z.key)-1])
				}
			}
		}
	}
	clear(t.fetched[:])
}
