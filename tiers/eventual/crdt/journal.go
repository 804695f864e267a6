package crdt

import (
	"cmp"
	"slices"
)

// journal indexes one origin's records by ascending sequence number. Entries of removed records are
// compacted away once they make up half of the index.
type journal struct {
	entries []entry
	vacant  int // number of entries without a record
}

type entry struct {
	seq uint64
	r   *Record // nil if the record has been removed
}

// find returns the index of the first entry whose sequence number is at least seq, and whether it
// equals seq.
func (j *journal) find(seq uint64) (i int, found bool) {
	return slices.BinarySearchFunc(j.entries, seq, func(e entry, seq uint64) int {
		return cmp.Compare(e.seq, seq)
	})
}

// set stores r under its sequence number. A nil r marks the record as removed.
func (j *journal) set(seq uint64, r *Record) {
	i, found := j.find(seq)
	switch {
	case found:
		switch was := j.entries[i].r; {
		case was == nil && r != nil:
			j.vacant--
		case was != nil && r == nil:
			j.vacant++
		}
		j.entries[i].r = r
	case r != nil:
		j.entries = slices.Insert(j.entries, i, entry{seq, r})
	}
	if j.vacant > 64 && j.vacant > len(j.entries)/2 {
		j.entries = slices.DeleteFunc(j.entries, func(e entry) bool { return e.r == nil })
		j.vacant = 0
	}
}
