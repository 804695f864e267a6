package crdt

import (
	"cmp"
	"iter"
	"slices"
)

// maxChunk is the maximum number of records in one chunk of a seqIndex.
const maxChunk = 256

// seqIndex orders one origin's records by sequence number. It stores them in chunks, so that an
// update is cheap in whatever order records arrive, and removed records free their memory.
type seqIndex struct {
	chunks [][]*Record // in ascending order; none is empty
}

// find returns the position at which the record with the given sequence number is or belongs. The
// index must not be empty.
func (x *seqIndex) find(seq uint64) (chunk, i int, found bool) {
	chunk, _ = slices.BinarySearchFunc(x.chunks[:len(x.chunks)-1], seq,
		func(c []*Record, seq uint64) int { return cmp.Compare(c[len(c)-1].Seq, seq) })
	i, found = slices.BinarySearchFunc(x.chunks[chunk], seq,
		func(r *Record, seq uint64) int { return cmp.Compare(r.Seq, seq) })
	return chunk, i, found
}

func (x *seqIndex) empty() bool { return x == nil || len(x.chunks) == 0 }

// set stores r under its sequence number.
func (x *seqIndex) set(r *Record) {
	if x.empty() {
		x.chunks = [][]*Record{{r}}
		return
	}
	n, i, found := x.find(r.Seq)
	switch c := x.chunks[n]; {
	case found:
		c[i] = r
	case len(c) < maxChunk:
		x.chunks[n] = slices.Insert(c, i, r)
	case i == len(c): // ascending order is the usual one, and leaves full chunks
		x.chunks = append(x.chunks, []*Record{r})
	default:
		x.chunks = slices.Replace(x.chunks, n, n+1,
			slices.Clone(c[:maxChunk/2]), slices.Clone(c[maxChunk/2:]))
		x.set(r)
	}
}

// remove deletes the record with the given sequence number, if there is one.
func (x *seqIndex) remove(seq uint64) {
	if x.empty() {
		return
	}
	n, i, found := x.find(seq)
	if !found {
		return
	}
	switch c := slices.Delete(x.chunks[n], i, i+1); {
	case len(c) == 0:
		x.chunks = slices.Delete(x.chunks, n, n+1)
	case len(c) < cap(c)/4:
		x.chunks[n] = slices.Clone(c)
	default:
		x.chunks[n] = c
	}
}

// after yields the records whose sequence number exceeds seq, in ascending order.
func (x *seqIndex) after(seq uint64) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		if x.empty() {
			return
		}
		n, i, _ := x.find(seq + 1)
		for _, c := range x.chunks[n:] {
			for _, r := range c[i:] {
				if !yield(r) {
					return
				}
			}
			i = 0
		}
	}
}
