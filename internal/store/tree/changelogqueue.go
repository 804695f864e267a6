package tree

import (
	"iter"
	"slices"
	"sort"

	"github.com/strata-coord/strata/tiers"
)

// changesPerChunk is the number of changes in one allocation of a changeQueue.
const changesPerChunk = 256

// changeQueue holds changes in the order of their zxids. It consists of chunks, so that neither its
// growth nor a snapshot copies the changes. The zero value is empty.
type changeQueue struct{ chunks []changeChunk }

// changeChunk is a part of a changeQueue. It is never empty.
type changeChunk struct {
	changes []loggedChange
	shared  bool // a clone of the queue may read the changes, so they must not be cleared
}

func (q *changeQueue) push(c *loggedChange) {
	if n := len(q.chunks); n == 0 || len(q.chunks[n-1].changes) == cap(q.chunks[n-1].changes) {
		q.chunks = append(q.chunks, changeChunk{changes: make([]loggedChange, 0, changesPerChunk)})
	}
	last := &q.chunks[len(q.chunks)-1]
	last.changes = append(last.changes, *c)
}

// first returns the oldest change, which is valid until the next pop, or nil if q is empty.
func (q *changeQueue) first() *loggedChange {
	if len(q.chunks) == 0 {
		return nil
	}
	return &q.chunks[0].changes[0]
}

// pop removes the oldest change, and releases its states.
func (q *changeQueue) pop() {
	head := &q.chunks[0]
	if head.shared {
		*head = changeChunk{changes: slices.Clone(head.changes)}
	}
	head.changes[0] = loggedChange{}
	head.changes = head.changes[1:]
	if len(head.changes) == 0 {
		*head = changeChunk{}
		q.chunks = q.chunks[1:]
	}
}

// clone returns a read-only copy of q, which later changes of q do not affect.
func (q *changeQueue) clone() changeQueue {
	for i := range q.chunks {
		q.chunks[i].shared = true
	}
	return changeQueue{slices.Clone(q.chunks)}
}

// after yields the changes whose zxid exceeds z, oldest first.
func (q *changeQueue) after(z tiers.Zxid) iter.Seq[*loggedChange] {
	return func(yield func(*loggedChange) bool) {
		first := sort.Search(len(q.chunks), func(i int) bool {
			changes := q.chunks[i].changes
			return changes[len(changes)-1].zxid > z
		})
		for _, chunk := range q.chunks[first:] {
			changes := chunk.changes
			i := sort.Search(len(changes), func(i int) bool { return changes[i].zxid > z })
			for ; i < len(changes); i++ {
				if !yield(&changes[i]) {
					return
				}
			}
		}
	}
}
