package tree

import "slices"

// fetchFrom is how many znodes a tree has that caches don't hold.
const prefetchThreshold = 1 << 16

// Fetch makes the processor load the znodes that an entry will change, many at once: in a big tree,
// Apply would wait for the memory of each. It changes nothing. For the applier, before it applies
// the entry.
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
